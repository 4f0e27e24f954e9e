<?xml version="1.0" encoding="UTF-8"?>
<!-- mvn copies the libraries of the examples to target/lib. Install clients/java first. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>kahuna</groupId>
  <artifactId>kahuna-examples</artifactId>
  <version>0</version>

  <dependencies>
    <dependency>
      <groupId>kahuna</groupId>
      <artifactId>kahuna-client</artifactId>
      <version>1.11.0</version>
    </dependency>
    <dependency>
      <groupId>org.xerial</groupId>
      <artifactId>sqlite-jdbc</artifactId>
      <version>3.55.0.0</version>
    </dependency>
  </dependencies>

  <build>
    <defaultGoal>dependency:copy-dependencies</defaultGoal>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <configuration>
          <outputDirectory>target/lib</outputDirectory>
        </configuration>
      </plugin>
    </plugins>
  </build>
</project>
