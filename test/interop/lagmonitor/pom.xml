<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Names Apache Kafka for start.sh, which lets Maven fetch it and prints the class path. Nothing is compiled. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.skeinmq</groupId>
  <artifactId>kafka-under-test</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>4.4.0</version>
    </dependency>
    <dependency> <!-- what Kafka says goes to its standard error -->
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
      <version>2.0.20</version>
    </dependency>
    <dependency> <!-- Kafka's own version is too old for slf4j-simple -->
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-api</artifactId>
      <version>2.0.20</version>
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
