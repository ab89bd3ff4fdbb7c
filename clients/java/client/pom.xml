<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>fencepost</groupId>
    <artifactId>fencepost-parent</artifactId>
    <version>0.3.0</version>
  </parent>
  <artifactId>fencepost-client</artifactId>
  <name>fencepost client</name>
  <description>Distributed locks with fencing tokens</description>
  <properties>
    <module.name>fencepost.client</module.name>
  </properties>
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
    </dependency>
    <!-- Reads tickets. gRPC needs it too. -->
    <dependency>
      <groupId>com.google.code.gson</groupId>
      <artifactId>gson</artifactId>
      <version>${gson.version}</version>
    </dependency>
    <!-- Only for the compiler. The JVM ignores annotations whose classes are missing. -->
    <dependency>
      <groupId>com.fasterxml.jackson.core</groupId>
      <artifactId>jackson-annotations</artifactId>
      <version>${jackson-annotations.version}</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>
</project>
