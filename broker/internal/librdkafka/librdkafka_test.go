package librdkafka

import "testing"

func TestRecognizesClientsAndTheirLibrarysVersion(t *testing.T) {
	for _, c := range []struct {
		software, version string
		is, byID          bool
	}{
		{"librdkafka", "2.9.0", true, false},
		{"librdkafka", "v2.10.0", true, true},
		{"librdkafka", "3.0.0-RC1", true, true},
		{"librdkafka", "", true, false},
		{"confluent-kafka-go", "2.11.1", true, true},
		{"confluent-kafka-python", "2.12.0-rdkafka-2.6.1", true, false},
		{"confluent-kafka-python", "2.6.0-rdkafka-2.10.0", true, true},
		{"node-rdkafka", "3.4.0", true, false}, // the wrapper's own version
		{"apache-kafka-java", "4.4.0", false, false},
	} {
		is, byID := Is(c.software, c.version), IdentifiesBrokersByID(c.software, c.version)
		if is != c.is || byID != c.byID {
			t.Errorf("%s %s: Is is %t, and IdentifiesBrokersByID is %t", c.software, c.version, is, byID)
		}
	}
}
