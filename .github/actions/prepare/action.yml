name: Prepare
description: Installs what .ci/run and deploy/release expect of a machine. It uses no cache, so one run cannot affect another.
runs:
  using: composite
  steps:
    - name: Make room for the builds
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup /opt/hostedtoolcache/CodeQL
    - name: Let tests that run as nobody reach the checkout
      shell: bash
      run: chmod o+x "$HOME"
    # A fixed version, because each new clippy has new warnings.
    - name: Install Rust
      shell: bash
      run: |
        rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt --no-self-update
        rustup default 1.100.1
    - uses: actions/setup-go@b7ad1dad31e06c5925ef5d2fc7ad053ef454303e # v7.0.0
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-java@b6effb05e454b25005698d916606bdc6ffcbf961 # v5.7.0
      with:
        distribution: temurin
        java-version: "25"
    - name: Install Maven
      shell: bash
      working-directory: ${{ runner.temp }}
      run: |
        mvn --batch-mode --quiet dependency:unpack -Dartifact=org.apache.maven:apache-maven:3.10.3:tar.gz:bin -DoutputDirectory=.
        echo "$PWD/apache-maven-3.10.3/bin" >>"$GITHUB_PATH"
    - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
      with:
        node-version: "26"
        package-manager-cache: false
    - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
      with:
        python-version: "3.15"
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
        generate-run-shell: false
        post-cleanup: none
