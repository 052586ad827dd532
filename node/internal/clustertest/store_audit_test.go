package clustertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/health"
	"github.com/streambus/streambus/internal/testing/bubble"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/objstore/tier/remotelog"
)

// stored returns the files of the store that match a pattern below the timeline's root.
func (z *zones) stored(pattern string) []string {
	names, err := filepath.Glob(filepath.Join(z.store, "*", pattern))
	z.check(err)
	return names
}

const tieredObjects = "log/*/0/0*"

func (z *zones) awaitFinding(check, text string) {
	z.t.Helper()
	testwait.Until(z.t, check+" with "+text, func() bool { return strings.Contains(z.finding(check), text) })
}

func (z *zones) awaitNoFinding(check string) {
	z.t.Helper()
	testwait.Until(z.t, check+" clears", func() bool { return z.finding(check) == "" })
}

func (z *zones) loseUntilRepaired(name string) {
	z.t.Helper()
	z.check(os.Remove(name))
	testwait.NoError(z.t, func() error {
		_, err := os.Stat(name)
		return err
	})
}

func (z *zones) backupFindings() string {
	report, err := z.nodes[1].Monitor.CheckProduction(z.t.Context(), health.Options{MayDescribe: func(health.Kind, string) bool { return true }})
	z.check(err)
	return fmt.Sprint(report.Result("backups").Findings)
}

func TestAuditUploadsAWALObjectFromAGatewaysCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, nil)
		z.produce(z.via(3), 0, 1)
		z.loseUntilRepaired(z.walObjects()[0])
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 1)
		z.awaitNoFinding("diskless_unavailable")
	})
}

func TestAuditReportsALostWALObjectWithoutARead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startWithLostObject(t)
		z.awaitFinding("diskless_unavailable", "orders:0: offsets 0 to 0: object wal/")
		_, err := z.admin.DeleteRecords(t.Context(), kadm.Offsets{"orders": {0: {Topic: "orders", At: 1}}})
		z.check(err)
		z.awaitNoFinding("diskless_unavailable")
	})
}

func TestAuditRepairsOrReportsTieredObjects(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		configs := map[string]string{"diskless.enable": "false", "remote.storage.enable": "True", "internal.segment.bytes": "15000", "packing.enable": "false"}
		z := startZones(t, configs, "remote.log.audit.interval.ms=2000")
		z.produce(z.direct(), 0, 3)
		time.Sleep(5 * time.Second)
		first := z.stored(tieredObjects)[0]
		z.loseUntilRepaired(first)
		z.loseUntilRepaired(z.stored("log/*/0/manifest")[0])
		if err := z.alter("remote.storage.enable", new("false")); !errors.Is(err, kerr.InvalidConfig) {
			t.Fatalf("turning tiering off: %v", err)
		}
		z.check(z.alter("local.retention.ms", new("1")))
		time.Sleep(10 * time.Second)
		z.check(os.Rename(first, z.store+".away"))
		z.awaitFinding("tiered_data_unavailable", "orders")
		if got := z.backupFindings(); !strings.Contains(got, "tiered_data_unavailable") {
			t.Errorf("the production check finds %s", got)
		}
		z.check(os.Rename(z.store+".away", first))
		z.awaitNoFinding("tiered_data_unavailable")
		z.expect(z.direct(kgo.ConsumeTopics("orders")), 0, 3)
	})
}

func TestAuditRepairsTheBackupOfAFormerLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startOrdinaryZones(t, "backup.enable=true", "backup.omit.credentials=true", "backup.interval.ms=5000")
		time.Sleep(11 * time.Second)
		before := len(z.stored("backup/data/*-2-*"))
		z.produce(z.direct(), 0, 3)
		time.Sleep(11 * time.Second)
		stopNode(t, z.nodes[2])
		z.produce(z.direct(), 3, 4)
		time.Sleep(40 * time.Second)
		if got := z.finding("backup_objects_lost"); got != "" {
			t.Fatalf("before any loss: %s", got)
		}
		plan := func() error {
			catalog, point := z.newestPoint()
			topic, err := catalog.Topic(point, "orders")
			z.check(err)
			return topic.Plan(t.Context())
		}
		z.check(os.Remove(z.stored("backup/data/*-2-*")[before]))
		z.check(os.Remove(slices.Max(z.stored("backup/metadata/*"))))
		time.Sleep(45 * time.Second)
		z.check(plan())
		if got := z.backupFindings(); !strings.Contains(got, "may be incomplete") {
			t.Errorf("the production check finds %s", got)
		}
	})
}

func (z *zones) newestPoint() (*backup.Catalog, backup.Point) {
	catalog, err := backup.Open(z.t.Context(), z.nodes[1].UnguardedStore, backup.Selection{}, nil)
	z.check(err)
	point, err := catalog.Point(z.t.Context(), time.Time{})
	z.check(err)
	return catalog, point
}

func TestAuditReportsWhatOnlyOlderRestorePointsNeed(t *testing.T) {
	for name, pattern := range map[string]string{"expired tiered objects": tieredObjects, "all rounds": "backup/data/*"} {
		bubble.Run(t, name, func(t *testing.T) {
			z := startAlone(t, "remote.log.audit.interval.ms=2000")
			z.createAlone("orders", "remote.storage.enable", "true", "retention.ms", "5000", "local.retention.ms", "1000")
			z.produce(z.direct(), 0, 1)
			time.Sleep(22 * time.Second)
			if got := z.finding("backup_objects_lost"); got != "" {
				t.Fatalf("before any loss: %s", got)
			}
			for _, name := range z.stored(pattern) {
				z.check(os.Remove(name))
			}
			z.awaitFinding("backup_objects_lost", "may be incomplete")
		})
	}
}

func TestHealthCarriesTheResultOfBackupVerify(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		z := startZones(t, map[string]string{"segment.ms": "1"}, "admin.listener=127.0.0.1:0", "backup.enable=true", "backup.omit.credentials=true")
		store, o := z.nodes[1].UnguardedStore, onCallAt(t, z.nodes[3])
		verify := func(deep bool, key *backup.Key) error {
			started := time.Now()
			tiered, err := remotelog.Verify(t.Context(), store, deep, func(int64) {})
			z.check(err)
			v, err := backup.VerifyAll(t.Context(), store, key, deep, func(int64) {})
			z.check(err)
			return v.Record(t.Context(), store, tiered.Problems, deep, started, time.Now())
		}
		flip := func(name string, fromEnd int) {
			data, err := os.ReadFile(name)
			z.check(err)
			data[len(data)-fromEnd] ^= 1
			z.check(os.WriteFile(name, data, 0o600))
		}
		z.produce(z.direct(), 0, 1)
		time.Sleep(35 * time.Second)
		o.verifier("backup", "never", "backup verify")
		z.check(verify(false, nil))
		o.verifier("backup", "passed", "restorable up to")
		o.verifier("backup_deep", "never", "--deep")

		metadata := z.stored("backup/metadata/*")[0]
		flip(metadata, 1)
		z.check(verify(false, nil))
		o.finds("backup_verify_failed cluster")
		if got := z.backupFindings(); !strings.Contains(got, "backup_verify_failed") {
			t.Errorf("the production check found %s", got)
		}
		flip(metadata, 1)
		z.check(verify(true, nil))
		z.awaitNoFinding("backup_verify_failed")

		keyFile := filepath.Join(t.TempDir(), "key")
		z.check(os.WriteFile(keyFile, []byte("the key of another cluster"), 0o600))
		wrongKey, err := backup.ReadKey(keyFile)
		z.check(err)
		if err := verify(true, wrongKey); err == nil {
			t.Error("a run with the wrong key was recorded")
		}
		o.verifier("backup_deep", "passed", "checksums")

		flip(z.stored(tieredObjects)[0], 1000)
		z.check(verify(true, nil))
		z.check(verify(false, nil))
		o.verifier("backup", "passed", "")
		o.finds("backup_verify_failed topic orders")

		records, err := filepath.Glob(filepath.Join(z.store, "verified-*"))
		z.check(err)
		flip(records[0], 1)
		o.finds("backup_verify_failed topic orders", "not_checked verified-")
		z.check(verify(true, nil))
		o.verifier("backup_deep", "failed", "problems: 1")
		_, err = z.admin.DeleteTopic(t.Context(), "orders")
		z.check(err)
		o.verifier("backup_deep", "passed", "")
		z.awaitNoFinding("backup_verify_failed")
	})
}
