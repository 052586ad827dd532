package kafkaimport

import (
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/security"
)

func TestDifferencesNameOnlyWhatTheClusterUses(t *testing.T) {
	c, _, err := config.Load(config.Sources{})
	if err != nil {
		t.Fatal(err)
	}
	plain := Source{
		Broker: map[string]string{"num.io.threads": "8", "log.retention.ms": "5", "broker.id": "1", "leader.replication.throttled.rate": "9"},
		Topics: map[string]map[string]string{"a": {"retention.ms": "5"}},
		ACLs:   []security.ACL{{Principal: "User:alice", Host: "*"}},
	}
	if got := Differences(plain, c); len(got) != 2 || !strings.Contains(got[0], "not measured") {
		t.Errorf("want only syncs and JMX, got %q", got)
	}
	got := strings.Join(Differences(Source{
		Broker:   map[string]string{"metric.reporters": "x.Reporter", "vendor.key": "hunter2"},
		Topics:   map[string]map[string]string{"a": {"message.timestamp.difference.max.ms": "5", "preallocate": "true"}},
		ACLs:     []security.ACL{{Principal: "Group:ops", Host: "::1"}},
		SyncTime: 4 * time.Millisecond, BeforeKafka4: true,
	}, c), "\n")
	for _, want := range []string{"4.00 ms", "an hour ahead", "250 per second", "no effect: metric.reporters, vendor.key", "topic a", "preallocate", "Group:ops", "::1"} {
		if !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("want %q and no value, got\n%s", want, got)
		}
	}
}
