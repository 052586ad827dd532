package main

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/test/bench/internal/kafkajars"
)

const (
	streambusName = "streambus"
	kafkaName     = "kafka"
)

// system is how one product's nodes are run.
type system struct {
	name       string
	version    string
	properties string                           // in addition to those of nodeProperties
	format     func(configFile string) []string // nil if an empty directory needs no formatting
	serve      func(configFile string) []string
}

// nodeProperties is the configuration that both systems get.
func nodeProperties(id host, logDir string) string {
	var voters []string
	for _, h := range nodeHosts {
		voters = append(voters, fmt.Sprintf("%d@%s", h, h.address(controllerPort)))
	}
	return fmt.Sprintf(`node.id=%[1]d
broker.rack=rack-%[1]d
process.roles=broker,controller
listeners=PLAINTEXT://%s,CONTROLLER://%s
controller.listener.names=CONTROLLER
controller.quorum.voters=%s
log.dirs=%s
default.replication.factor=3
min.insync.replicas=2
`, id, id.address(brokerPort), id.address(controllerPort), strings.Join(voters, ","), logDir)
}

func (s settings) system(name string) (system, error) {
	if name == kafkaName {
		return s.kafkaSystem(), nil
	}
	return s.streambusSystem()
}

func (s settings) streambusSystem() (system, error) {
	version, err := command(s.streambus, "version").Output()
	if err != nil {
		return system{}, fmt.Errorf("%s version: %w", s.streambus, err)
	}
	secretFile := filepath.Join(s.dir, "cluster.secret")
	return system{
		name:       streambusName,
		version:    strings.TrimSpace(string(version)),
		properties: "cluster.secret.file=" + secretFile + "\n" + s.properties,
		serve:      func(configFile string) []string { return []string{s.streambus, "serve", "--config", configFile} },
	}, os.WriteFile(secretFile, []byte(rand.Text()+rand.Text()), 0o600)
}

func (s settings) kafkaSystem() system {
	return system{
		name:    kafkaName,
		version: "Apache Kafka " + kafkajars.Version,
		format: func(configFile string) []string {
			return s.java("WARN", "kafka.tools.StorageTool", "format", "--cluster-id", "MkU3OEVBNTcwNTJENDM2Qg", "--config", configFile)
		},
		serve: func(configFile string) []string { return s.java("WARN", "kafka.Kafka", configFile) },
	}
}

// java is the command line of a JVM that starts quickly and takes little CPU from the others. The load is too low to need more.
func (s settings) java(logLevel string, args ...string) []string {
	return slices.Concat([]string{
		"java", "-Xms256m", "-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
		"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
		"-Djava.io.tmpdir=" + s.dir, "-Dlog4j2.level=" + logLevel, "-cp", filepath.Join(s.jars, "*"),
	}, args)
}
