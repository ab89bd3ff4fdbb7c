<!--
  Lets Sonatype's plugin upload the signed Maven repository in ${files}, for tools/publish. Nothing is built again.

  The plugin empties its staging directory in the first project, and uploads the directory in the last one.
  So the module `upload` copies the files there in between. The plugin excludes both projects themselves.
-->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>publish</groupId>
  <artifactId>central</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>upload</module>
  </modules>
  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <stagingDirectory>${files}-staging</stagingDirectory>
  </properties>
  <build>
    <plugins>
      <plugin>
        <groupId>org.sonatype.central</groupId>
        <artifactId>central-publishing-maven-plugin</artifactId>
        <version>0.12.0</version>
        <configuration>
          <publishingServerId>portal</publishingServerId>
          <excludeArtifacts>central,upload</excludeArtifacts>
        </configuration>
        <executions>
          <execution>
            <phase>verify</phase>
            <goals>
              <goal>publish</goal>
            </goals>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
