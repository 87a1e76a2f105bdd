<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- Maven only downloads the jars. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.skeinmq</groupId>
  <artifactId>spring-cloud-aws</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.awspring.cloud</groupId>
      <artifactId>spring-cloud-aws-starter-sqs</artifactId>
      <version>4.1.0</version>
    </dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId>
      <artifactId>spring-boot-starter-jackson</artifactId>
      <version>4.0.7</version>
    </dependency>
  </dependencies>
</project>
