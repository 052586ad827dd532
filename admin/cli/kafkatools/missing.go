package kafkatools

import (
	"slices"
	"strings"
)

// missingTool is a script of Kafka's bin directory, of this or an earlier release, that is not built in.
type missingTool struct{ name, class, advice string }

const (
	runFromKafka = "Run it from an Apache Kafka distribution, which works with StreamBus."
	orFromKafka  = "The tool of an Apache Kafka distribution also works."
	noZooKeeper  = "StreamBus does not use ZooKeeper."
)

var missingTools = []missingTool{
	{"connect-distributed", "ConnectDistributed", runFromKafka},
	{"connect-internal-topics", "ConnectInternalTopics", runFromKafka},
	{"connect-mirror-maker", "MirrorMaker", "Use `streambus link`. " + orFromKafka},
	{"connect-plugin-path", "ConnectPluginPath", runFromKafka},
	{"connect-standalone", "ConnectStandalone", runFromKafka},
	{"kafka-client-metrics", "ClientMetricsCommand", "Use `streambus kafka-configs --entity-type client-metrics`."},
	{"kafka-console-share-consumer", "ConsoleShareConsumer", "Use `streambus consume --share --group GROUP`."},
	{"kafka-delegation-tokens", "DelegationTokenCommand", "Use `streambus token`."},
	{"kafka-dump-log", "DumpLogSegments", "Use `streambus consume` to read records, and `streambus verify` to check a data directory."},
	{"kafka-e2e-latency", "EndToEndLatency", "Use `streambus bench e2e`."},
	{"kafka-jmx", "JmxTool", "StreamBus has no JMX. Read /metrics on the admin listener."},
	{"kafka-metadata-shell", "MetadataShell", "Use `streambus cluster describe` and `streambus topic describe`."},
	{"kafka-mirror-maker", "MirrorMaker", "Use `streambus link`."},
	{"kafka-preferred-replica-election", "PreferredReplicaLeaderElectionCommand", "Use `streambus kafka-leader-election --election-type preferred`."},
	{"kafka-replica-verification", "ReplicaVerificationTool", "Use `streambus cluster health` to find lagging replicas. " + orFromKafka},
	{"kafka-share-consumer-perf-test", "ShareConsumerPerformance", runFromKafka},
	{"kafka-streams-groups", "StreamsGroupCommand", "Use `streambus group`."},
	{"kafka-verifiable-consumer", "VerifiableConsumer", "Use `streambus consume -o json`. " + orFromKafka},
	{"kafka-verifiable-producer", "VerifiableProducer", "Use `streambus produce`. " + orFromKafka},
	{"kafka-verifiable-share-consumer", "VerifiableShareConsumer", "Use `streambus consume --share --group GROUP -o json`. " + orFromKafka},
	{"trogdor", "", "Use `streambus bench`. " + orFromKafka},
	{"zookeeper-security-migration", "ZkSecurityMigrator", noZooKeeper + " Remove this step."},
	{"zookeeper-server-start", "QuorumPeerMain", noZooKeeper + " Remove this step."},
	{"zookeeper-server-stop", "", noZooKeeper + " Remove this step."},
	{"zookeeper-shell", "ZooKeeperMainWithTlsSupportForKafka", noZooKeeper + " Use `streambus cluster describe`."},
}

// Missing returns the scripts of Kafka that are not built in, by their names without .sh, each with advice on what to use instead.
func Missing() map[string]string {
	advice := map[string]string{}
	for _, t := range missingTools {
		advice[t.name] = t.advice
	}
	return advice
}

// ForClass returns the name of the built-in or missing tool that a Java class implements. Kafka has moved its tools between its
// packages, so any of those matches.
func ForClass(class string) (string, bool) {
	if !strings.HasPrefix(class, "kafka.") && !strings.HasPrefix(class, "org.apache.kafka.") && !strings.HasPrefix(class, "org.apache.zookeeper.") {
		return "", false
	}
	name := simpleName(class)
	for _, t := range tools() {
		if strings.Contains(t.class, ".") && simpleName(t.class) == name {
			return t.name, true
		}
	}
	if i := slices.IndexFunc(missingTools, func(t missingTool) bool { return t.class == name }); i >= 0 && name != "" {
		return missingTools[i].name, true
	}
	return "", false
}
