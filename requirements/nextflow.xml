<!-- Nextflow and its libraries, for the tests of docs/guides/slurm-tools.md. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>zlayer</groupId>
  <artifactId>nextflow-for-tests</artifactId>
  <version>0</version>
  <!-- The Groovy that this Nextflow names can't read the classes of Java 25. -->
  <dependencyManagement>
    <dependencies>
      <dependency>
        <groupId>org.apache.groovy</groupId>
        <artifactId>groovy-bom</artifactId>
        <version>4.0.32</version>
        <type>pom</type>
        <scope>import</scope>
      </dependency>
    </dependencies>
  </dependencyManagement>
  <dependencies>
    <dependency>
      <groupId>io.nextflow</groupId>
      <artifactId>nextflow</artifactId>
      <version>24.10.0</version>
    </dependency>
  </dependencies>
</project>
