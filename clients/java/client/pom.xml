<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>fencepost</groupId>
    <artifactId>fencepost-parent</artifactId>
    <version>0.1.2</version>
  </parent>
  <artifactId>fencepost-client</artifactId>
  <description>Distributed locks with fencing tokens</description>
  <dependencies>
    <dependency>
      <groupId>fencepost</groupId>
      <artifactId>fencepost-guard</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>fencepost</groupId>
      <artifactId>fencepost-protocol</artifactId>
      <version>${project.version}</version>
    </dependency>
    <dependency>
      <groupId>io.grpc</groupId>
      <artifactId>grpc-netty-shaded</artifactId>
      <version>${grpc.version}</version>
      <scope>runtime</scope>
    </dependency>
  </dependencies>
</project>
