<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>fencepost</groupId>
    <artifactId>fencepost-parent</artifactId>
    <version>0.3.0</version>
  </parent>
  <artifactId>fencepost-shedlock</artifactId>
  <name>fencepost provider for ShedLock</name>
  <description>A ShedLock provider with fencing tokens</description>
  <properties>
    <module.name>fencepost.shedlock</module.name>
  </properties>
  <dependencies>
    <dependency>
      <groupId>fencepost</groupId>
      <artifactId>fencepost-client</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>net.javacrumbs.shedlock</groupId>
      <artifactId>shedlock-core</artifactId>
      <version>7.12.0</version>
    </dependency>
  </dependencies>
</project>
