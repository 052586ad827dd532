package clustertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
	"github.com/streambus/streambus/security"
)

// startImportedNode imports a Kafka of one node without topics, and starts it with further settings.
func startImportedNode(t *testing.T, more ...string) (*Node, *disk.Layout) {
	t.Helper()
	settings := []string{"log.dirs=/kafka", "node.id=1"}
	files := kafka.Files{}
	files.AddDirectory("/kafka", 1)
	files.AddMetadata("/kafka", kafka.Feature("metadata.version", 21), kafka.Broker(1, 1, "/kafka"))
	e, f := bubble.Env(t), env.NewFaultFS(env.NewMem())
	e.FS = f
	cfg, _, err := config.Load(config.Sources{Set: settings})
	if err == nil {
		err = files.Write(f)
	}
	if err == nil {
		_, err = disk.LayoutOf(e, cfg).Import(disk.ImportOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	return startNode(t, f, append(settings, more...)...), disk.LayoutOf(e, cfg)
}

func TestFeatureUpgradeWaitsForImportFinish(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		imported, layout := startImportedNode(t, "cluster.listener=127.0.0.1:9001")
		added := startNode(t, env.NewMem(), "node.id=2", "process.roles=broker", "controller.quorum.bootstrap.servers=127.0.0.1:9001")
		expect := func(n *Node, recommended bool, result string) {
			t.Helper()
			report, err := n.Monitor.Report(t.Context(), health.Options{})
			if err != nil || strings.Contains(fmt.Sprint(report.Findings), "feature upgrade") != recommended {
				t.Errorf("want a recommendation: %v, got %v, %v", recommended, report, err)
			}
			request := &kmsg.UpdateFeaturesRequest{TimeoutMillis: 10_000, ValidateOnly: true, FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{
				{Feature: controller.TransactionVersion, MaxVersionLevel: 2, UpgradeType: int8(controller.Upgrade)},
			}}
			resp, err := request.RequestWith(t.Context(), client(t, n).SeedBrokers()[0])
			failOn(t, err)
			local := kerr.ErrorForCode(resp.ErrorCode)
			if local != nil {
				local = fmt.Errorf("%w: %s", local, *resp.ErrorMessage)
			}
			_, err = operations.UpdateFeatures(t.Context(), target(t, n), operations.UpdateFeaturesOptions{Levels: []string{"transaction.version"}}) // at any broker
			if !strings.Contains(fmt.Sprint(local), result) || !strings.Contains(fmt.Sprint(err), result) {
				t.Errorf("want %s, got %v and %v", result, local, err)
			}
		}
		expect(imported, false, "import finish")
		expect(added, false, "Node 1 still has")
		_, err := layout.Finish(disk.FinishOptions{Confirm: func(*disk.Finished) error { return nil }, Progress: func(int64, int64) {}})
		if err != nil {
			t.Fatal(err)
		}
		expect(added, true, "<nil>")
	})
}

func TestInitialUsersApplyToAnImport(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n, _ := startImportedNode(t, "cluster.scram.users=SCRAM-SHA-512=[name=admin,password=secret]")
		if n.Quorum().Image().ScramCredential("admin", security.ScramSHA512) == nil {
			t.Error("--add-scram was ignored")
		}
	})
}
