<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Names Apache Avro for Oracle.java. Nothing is compiled. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.skeinmq</groupId>
  <artifactId>avro-oracle</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.avro</groupId>
      <artifactId>avro</artifactId>
      <version>1.12.2</version>
    </dependency>
  </dependencies>
  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
