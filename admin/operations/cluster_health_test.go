package operations

import (
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/streambus/streambus/internal/health"
)

func TestHealthOfKafkaComesFromMetadata(t *testing.T) {
	t.Parallel()
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(2, "orders"))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	target := Target{Bootstrap: c.ListenAddrs()}
	report, err := CheckHealth(t.Context(), target, health.Options{})
	if err != nil || report.Healthy || report.Status != "unknown" || report.Nodes[0].Leaders != 2 {
		t.Errorf("%+v, %v", report, err)
	}
	restart, err := CheckRestart(t.Context(), target, 0, nil)
	if err != nil || !restart.CaughtUp || restart.SafeToStop {
		t.Errorf("%+v, %v", restart, err)
	}
}

func TestHealthRequestError(t *testing.T) {
	for want, errs := range map[string][]error{
		"all 2 bootstrap addresses failed: EOF": {io.EOF, io.ErrClosedPipe},
		"DESCRIBE permission":                   {io.EOF, kafkaError(kerr.ClusterAuthorizationFailed.Code, nil)},
	} {
		if got := Explain(healthRequestError(errs)); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
