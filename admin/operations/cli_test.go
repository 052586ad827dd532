package operations

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
)

// fake starts a cluster that lives as long as the test.
func fake(t *testing.T, opts ...kfake.Opt) Target {
	t.Helper()
	c, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(1)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return Target{Bootstrap: c.ListenAddrs(), Timeout: 10 * time.Second}
}

func isUsage(err error) bool {
	var u *UsageError
	return errors.As(err, &u)
}

func TestADescriptionNeedsNoDescribeConfigs(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "a"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	versions := serveWithout(c, describeConfigsKey)
	described, err := DescribeTopics(t.Context(), Target{Bootstrap: c.ListenAddrs()}, nil)
	if err != nil || len(described) != 1 || described[0].Configs != nil {
		t.Errorf("got %+v, %v", described, err)
	}
	if versions.Load() == 0 {
		t.Error("the versions were never asked for")
	}
}

func TestDryRunCreatesNothing(t *testing.T) {
	target := fake(t)
	created, err := CreateTopic(t.Context(), target, CreateTopicOptions{Name: "a", Partitions: 1, ReplicationFactor: 1, DryRun: true})
	if err != nil || !created.DryRun {
		t.Fatalf("%+v, %v", created, err)
	}
	if list, err := ListTopics(t.Context(), target, ListTopicsOptions{}); err != nil || len(list) != 0 {
		t.Errorf("list: %+v, %v", list, err)
	}
}

func TestReplicaAssignmentsAreParsed(t *testing.T) {
	list, err := parseAssignment("1:2,3")
	if err != nil || len(list) != 2 || list[1].Partition != 1 || list[0].Replicas[1] != 2 || list[1].Replicas[0] != 3 {
		t.Errorf("got %+v, %v", list, err)
	}
	for _, bad := range []string{"x", "1,", "1::2", "-1"} {
		if _, err := parseAssignment(bad); !isUsage(err) {
			t.Errorf("%q: got %v, want a usage error", bad, err)
		}
	}
	_, err = CreateTopic(t.Context(), Target{}, CreateTopicOptions{Name: "a", Partitions: 1, ReplicationFactor: -1, Assignment: "1"})
	if !isUsage(err) {
		t.Errorf("assignment and partitions: got %v, want a usage error", err)
	}
	_, err = CreateTopic(t.Context(), Target{}, CreateTopicOptions{Name: "a", Configs: []string{"x"}})
	if !isUsage(err) {
		t.Errorf("config without a value: got %v, want a usage error", err)
	}
}

func TestUnreachableBrokerFailsFastWithClearError(t *testing.T) {
	_, err := ListTopics(t.Context(), Target{Bootstrap: []string{"127.0.0.1:1"}, Timeout: 5 * time.Second}, ListTopicsOptions{})
	if err == nil || !strings.Contains(Explain(err), "cannot connect to a broker at 127.0.0.1:1") {
		t.Errorf("got %v", err)
	}
}

func TestBootstrapAddressesMayLackAPort(t *testing.T) {
	got, err := Target{Bootstrap: []string{"a, b:1", "::1"}}.Addresses()
	if err != nil || strings.Join(got, " ") != "a:9092 b:1 [::1]:9092" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := (Target{}).Addresses(); !isUsage(err) {
		t.Errorf("no address: got %v, want a usage error", err)
	}
}

func TestErrorsAreOneLine(t *testing.T) {
	text := "first\n  second"
	if got := Explain(kafkaError(3, &text)); got != "UNKNOWN_TOPIC_OR_PARTITION: first second" {
		t.Errorf("got %q", got)
	}
	if err := kafkaError(3, &text); !errors.Is(err, kerr.UnknownTopicOrPartition) {
		t.Errorf("%v is not Kafka's error", err)
	}
}
