# Builds and publishes a tag. After a failure, re-run only the failed jobs: they resume with the same files.
# The registries trust this file by its name. This workflow has never run on GitHub: see tools/releasing/README.md.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch: # publishes nothing

permissions: {}

jobs:
  check:
    uses: ./.github/workflows/change.yml
    with:
      all: true # a release relies on no recorded pass
    permissions:
      contents: read

  # Only this job, `check`, `macos` and `python` run the code of dependencies, so they get no credentials.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # with all tags
          persist-credentials: false
      - if: github.event_name == 'push'
        run: tools/check-tags "$GITHUB_REF_NAME"
      - uses: ./.github/actions/prepare
      - run: deploy/release
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: release
          path: target/dist
          include-hidden-files: true
          if-no-files-found: error

  # The program for macOS is linked on Linux, so this is the first time that it runs.
  macos:
    needs: build
    strategy:
      matrix:
        system: [macos-15, macos-26] # both with Arm; the loader of the second is stricter
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - run: tools/rehearsal/macos target/dist

  # The same applies to the wheels of the Python client.
  python:
    needs: build
    strategy:
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, macos-26, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 20
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - uses: actions/setup-python@5fda3b95a4ea91299a34e894583c3862153e4b97 # v7.0.0
        with:
          python-version: "3.15"
      - run: python tools/rehearsal/client.py target/dist
      - name: The same with musl
        if: runner.os == 'Linux'
        run: docker run --rm --volume "$PWD:/source:ro" --workdir /source python:3.15-alpine python tools/rehearsal/client.py target/dist

  # It also runs without a tag, because the tags already publish the Go module.
  validate-maven:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    environment: maven
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - run: tools/publish --validate maven
        env:
          MAVEN_CENTRAL_USERNAME: ${{ secrets.MAVEN_CENTRAL_USERNAME }}
          MAVEN_CENTRAL_PASSWORD: ${{ secrets.MAVEN_CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  # All later jobs need this one, so its condition applies to them.
  provenance:
    if: github.event_name == 'push'
    needs: [check, build, macos, python, validate-maven]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      attestations: write
      id-token: write
    steps:
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-checksums: target/dist/SHA256SUMS

  # Finds conflicts, wrong tags and a wrong login for the image before the first upload. Only an upload checks a token of crates.io,
  # and the rights on PyPI and npm.
  dry-run:
    needs: provenance
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: read
      id-token: write
      packages: read
    env:
      HAS_CRATES_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN != '' }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: "26"
          package-manager-cache: false
      # Cargo packs the crates again. Only the version that built them gives the same bytes.
      - run: rustup toolchain install 1.100.1 --profile minimal --no-self-update && rustup default 1.100.1
      - run: pipx install twine==7.0.0
      - id: crates
        if: env.HAS_CRATES_TOKEN != 'true'
        uses: rust-lang/crates-io-auth-action@c6f97d42243bad5fab37ca0427f495c86d5b1a18 # v1.0.5
      - run: tools/publish --dry-run crates pypi npm image chart github
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN || steps.crates.outputs.token }}
          GH_TOKEN: ${{ github.token }}
          OCI_USERNAME: ${{ secrets.OCI_USERNAME || github.actor }}
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD || github.token }}

  # The two secrets exist only for the first release. Without them, the job uses trusted publishing.
  crates-pypi:
    needs: dry-run
    runs-on: ubuntu-24.04
    timeout-minutes: 150 # crates.io limits the rate of new crates
    environment: release
    permissions:
      contents: read
      id-token: write
    env:
      HAS_CRATES_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN != '' }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      # Cargo packs the crates again. Only the version that built them gives the same bytes.
      - run: rustup toolchain install 1.100.1 --profile minimal --no-self-update && rustup default 1.100.1
      - run: pipx install twine==7.0.0
      - id: crates
        if: env.HAS_CRATES_TOKEN != 'true'
        uses: rust-lang/crates-io-auth-action@c6f97d42243bad5fab37ca0427f495c86d5b1a18 # v1.0.5
      - run: |
          # A missing secret arrives as an empty token.
          [[ -n "$TWINE_PASSWORD" ]] || unset TWINE_PASSWORD
          tools/publish crates pypi
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN || steps.crates.outputs.token }}
          TWINE_PASSWORD: ${{ secrets.PYPI_TOKEN }}

  # It fails in the first release, because trusted publishing cannot create a package: see tools/releasing/README.md.
  npm:
    needs: dry-run
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: read
      id-token: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - uses: actions/setup-node@820762786026740c76f36085b0efc47a31fe5020 # v7.0.0
        with:
          node-version: "26"
          package-manager-cache: false
      - run: tools/publish npm

  image-chart:
    needs: crates-pypi
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - run: tools/publish image chart
        env:
          # The secrets are for a registry other than ghcr.io.
          OCI_USERNAME: ${{ secrets.OCI_USERNAME || github.actor }}
          OCI_PASSWORD: ${{ secrets.OCI_PASSWORD || github.token }}

  # After the other registries, because Maven Central cannot withdraw a version.
  maven:
    needs: [npm, image-chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    environment: maven
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - run: tools/publish maven
        env:
          MAVEN_CENTRAL_USERNAME: ${{ secrets.MAVEN_CENTRAL_USERNAME }}
          MAVEN_CENTRAL_PASSWORD: ${{ secrets.MAVEN_CENTRAL_PASSWORD }}
          MAVEN_GPG_KEY: ${{ secrets.MAVEN_GPG_KEY }}
          MAVEN_GPG_PASSPHRASE: ${{ secrets.MAVEN_GPG_PASSPHRASE }}

  github:
    needs: maven
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: release
          path: target/dist
      - run: tools/publish github
        env:
          GH_TOKEN: ${{ github.token }}
