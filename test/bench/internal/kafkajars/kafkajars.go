// Package kafkajars downloads the release of Apache Kafka that the benchmarks compare StreamBus with. Maven resolves the jars of the
// broker, the tools and the Java client once, into a cache directory. The commands compare and availability run them from there.
package kafkajars

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
)

// Version is the release of Apache Kafka.
const Version = "4.4.0"

// pom names the modules of a Kafka broker. Maven finds their dependencies.
const pom = `<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>compare</groupId><artifactId>compare</artifactId><version>1</version>
<dependencies>
<dependency><groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>` + Version + `</version></dependency>
<dependency><groupId>org.apache.kafka</groupId><artifactId>kafka-tools</artifactId><version>` + Version + `</version></dependency>
<dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-slf4j-impl</artifactId><version>2.26.1</version></dependency>
<dependency><groupId>org.apache.logging.log4j</groupId><artifactId>log4j-core</artifactId><version>2.26.1</version></dependency>
</dependencies></project>
`

// DefaultDir is the directory for the jars in the user's cache.
func DefaultDir() string {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	return filepath.Join(cache, "streambus", "kafka-"+Version)
}

// Fetch downloads the jars into dir, an absolute path, unless they are there. Maven's output goes to log.
func Fetch(ctx context.Context, dir string, log io.Writer) error {
	if found, _ := filepath.Glob(filepath.Join(dir, "kafka_2.13-*.jar")); len(found) > 0 {
		return nil
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	project, err := os.MkdirTemp("", "streambus-pom-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(project)
	if err := os.WriteFile(filepath.Join(project, "pom.xml"), []byte(pom), 0o600); err != nil {
		return err
	}
	fmt.Fprintf(log, "fetching Apache Kafka %s into %s\n", Version, dir)
	cmd := exec.CommandContext(ctx, "mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory="+dir)
	cmd.Dir, cmd.Stdout, cmd.Stderr = project, log, log
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("fetch Apache Kafka %s with mvn: %w", Version, err)
	}
	return nil
}
