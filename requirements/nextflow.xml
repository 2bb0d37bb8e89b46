<!-- Nextflow and its libraries, for the tests of docs/guides/slurm-tools.md. -->
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>zlayer</groupId>
  <artifactId>nextflow-for-tests</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>io.nextflow</groupId>
      <artifactId>nextflow</artifactId>
      <version>24.10.0</version>
    </dependency>
  </dependencies>
</project>
