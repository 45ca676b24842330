<?xml version="1.0" encoding="UTF-8"?>
<!-- Flink's format for Avro with a registry. It contains Confluent's Java client. Also Apache Avro under its own name. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.liftbridge</groupId>
  <artifactId>conformance-flink-avro</artifactId>
  <version>1</version>
  <properties><flink>2.3.0</flink></properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-sql-avro-confluent-registry</artifactId><version>${flink}</version>
      <exclusions><exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion></exclusions>
    </dependency>
    <dependency><groupId>org.apache.flink</groupId><artifactId>flink-core</artifactId><version>${flink}</version></dependency>
    <dependency><groupId>org.apache.avro</groupId><artifactId>avro</artifactId><version>1.12.2</version></dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
