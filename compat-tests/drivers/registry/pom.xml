<?xml version="1.0" encoding="UTF-8"?>
<!-- What Driver.java runs with. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.streambus</groupId>
    <artifactId>compat-parent</artifactId>
    <version>1</version>
    <relativePath>../../java/parent.xml</relativePath>
  </parent>
  <artifactId>compat-registry</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.springframework.cloud</groupId>
      <artifactId>spring-cloud-stream-schema-registry-client</artifactId>
      <version>4.3.0</version>
      <exclusions>
        <exclusion><!-- it logs to the standard output -->
          <groupId>org.springframework.boot</groupId>
          <artifactId>spring-boot-starter-logging</artifactId>
        </exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
