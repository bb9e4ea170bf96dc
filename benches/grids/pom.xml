<?xml version="1.0" encoding="UTF-8"?>
<!-- Only a list of jars for benches/run.sh to fetch; nothing is built with Maven. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>keystead</groupId>
  <artifactId>grids-bench</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <hazelcast.version>5.7.0</hazelcast.version>
    <ignite.version>2.18.0</ignite.version>
  </properties>
  <dependencies>
    <dependency><groupId>com.hazelcast</groupId><artifactId>hazelcast</artifactId><version>${hazelcast.version}</version></dependency>
    <dependency><groupId>org.apache.ignite</groupId><artifactId>ignite-core</artifactId><version>${ignite.version}</version></dependency>
  </dependencies>
</project>
