<?xml version="1.0" encoding="UTF-8"?>
<!-- Keycloak's server distribution. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>io.streambus</groupId>
    <artifactId>compat-parent</artifactId>
    <version>1</version>
    <relativePath>../../java/parent.xml</relativePath>
  </parent>
  <artifactId>compat-keycloak</artifactId>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.keycloak</groupId>
      <artifactId>keycloak-quarkus-dist</artifactId>
      <version>26.7.3</version>
      <type>tar.gz</type>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
  </dependencies>
</project>
