package broker

import (
	"strings"
	"testing"
)

func TestOnlyKnownClientsSeeSeveralVirtualBrokers(t *testing.T) {
	for client, want := range map[string]bool{
		"apache-kafka-java 4.4.0": true, "kgo v1.20.0": true, "librdkafka 2.10.0": true, "librdkafka v2.16.0-RC1": true, "librdkafka 3": true,
		"confluent-kafka-python 2.16.1-rdkafka-2.16.0": true, "confluent-kafka-javascript 1.4.0-librdkafka-2.11.0": true,
		"librdkafka 2.0.2": false, "librdkafka 1.19.0": false, "librdkafka unknown": false, "confluent-kafka-go 2.8.0": false,
		"confluent-kafka-python 2.10.0-rdkafka-2.8.0": false, "node-rdkafka 3.6.0": false, "streambus-doctor 1": false, "": false,
	} {
		if software, version, _ := strings.Cut(client, " "); supportsVirtualBrokers(software, version) != want {
			t.Errorf("%q: want %v", client, want)
		}
	}
}
