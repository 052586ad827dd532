<?xml version="1.0" encoding="UTF-8"?>
<!-- What Containers.java runs with. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.streambus</groupId>
    <artifactId>compat-parent</artifactId>
    <version>1</version>
    <relativePath>../../../java/parent.xml</relativePath>
  </parent>
  <artifactId>compat-containers</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.testcontainers</groupId>
      <artifactId>testcontainers-kafka</artifactId>
      <version>2.0.5</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-api</artifactId>
      <version>2.0.20</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.20</version>
    </dependency>
  </dependencies>
</project>
