package modeltest

import (
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/backup"
	"github.com/streambus/streambus/internal/system/env"
)

var (
	nodeIDs                = []int32{1, 2, 3} // the brokers
	dedicatedControllerIDs = []int32{4, 5, 6}
)

const (
	maxNodeID    = 6
	logDirs      = 2
	walFileBytes = 1 << 20
)

// brokerConfig makes background work frequent, in the internal topics too.
var brokerConfig = map[string]string{
	"auto.create.topics.enable":       "false",
	"auto.leader.rebalance.enable":    "false",
	"broker.heartbeat.interval.ms":    "100",
	"broker.session.timeout.ms":       "10000",
	"min.insync.replicas":             "1", // operations that need more call setMinISR
	"replica.fetch.backoff.ms":        "50",
	"replica.fetch.wait.max.ms":       "100",
	"log.cleaner.backoff.ms":          "100",
	"log.cleaner.delete.retention.ms": "500",
	"log.retention.check.interval.ms": "100",
	"log.roll.ms":                     "500",
	"log.wal.file.bytes":              fmt.Sprint(walFileBytes),
	"log.wal.recycle.bytes":           "0",

	"group.initial.rebalance.delay.ms":         "0",
	"group.consumer.assignment.interval.ms":    "0",
	"group.share.assignment.interval.ms":       "0",
	"group.share.initialize.retry.interval.ms": "5000",
	"offsets.topic.num.partitions":             "1",
	"transaction.state.log.num.partitions":     "1",

	"share.coordinator.state.topic.num.partitions":           "1",
	"share.coordinator.state.topic.prune.interval.ms":        "300",
	"share.coordinator.snapshot.update.records.per.snapshot": "2",
}

// run is one execution of a plan: the live cluster and its model. Operations run one at a time.
type run struct {
	*environment
	*site
	model
	link *link // nil without a standby
}

// environment is the part of a run that outlives its clusters.
type environment struct {
	t           *testing.T
	log         *slog.Logger
	batches     int          // the last batch ID
	store       *objectStore // nil unless the plan has recovery or diskless operations
	diskless    *useDiskless // nil unless the plan has it
	recovery    bool         // the plan has recovery operations other than store outages
	keepObjects atomic.Bool  // nodes start with the default remote.log.delete.delay.ms, even with diskless topics
	warehouse   string       // its URL; empty unless the plan has Iceberg operations
	backups     bool
	hungDisks   bool           // the plan has disk operations
	slowWALs    bool           // the plan has flush operations
	fastDisks   bool           // no operation of the plan delays a disk
	liveness    *livenessSetup // nil unless the plan has liveness operations
	onDisk      bool           // new clusters are not in memory, because the plan writes to their directories
	directIO    bool           // the WAL is written with O_DIRECT
	points      []*restorePoint
	timelines   map[*site]backup.Selection

	difference      atomic.Pointer[string] // the first one that a replica check has logged
	uncleanElection atomic.Bool            // a node has logged one
	shortQuarantine atomic.Bool            // nodes start with the lowest log.quarantine.ms
}

func newRun(t *testing.T, p plan) *run {
	r := &run{environment: &environment{t: t, log: slog.Default(), timelines: map[*site]backup.Selection{}}, model: newModel()}
	r.setUpDiskless(p)
	r.recovery = p.count(recoveryOperations) > p.count([]operationKind{{prototype: &storeOutage{}}})
	if p.count(recoveryOperations) > 0 || r.diskless != nil {
		r.store = r.startStore()
		r.backups = p.count(backupOperations) > 0
	}
	if p.count(icebergOperations) > 0 {
		r.warehouse = "file://" + t.TempDir()
		if r.store != nil {
			r.warehouse = r.store.url
		}
	}
	r.hungDisks = p.count(diskOperations) > 0
	r.slowWALs = p.count(flushOperations) > 0
	r.fastDisks = !r.hungDisks && !r.slowWALs && !p.has(&slowDisk{})
	r.liveness = r.newLivenessSetup(p)
	r.onDisk = p.has(&restoreNode{})
	// Half of the plans, by their first operation, which minimisation normally keeps. This bit gives the fixed seeds both writers.
	r.directIO = len(p) > 0 && crc32.ChecksumIEEE(fmt.Append(nil, p[:1]))&4 == 0 && env.SuitsDirectWrites(env.NewOSFS(), os.TempDir())
	r.site = r.startSite("first", "")
	r.createInternalTopics()
	return r
}

// failf ends the run. check is a constant phrase: minimisation keeps only plans that fail the same check.
func (r *run) failf(check, format string, args ...any) {
	r.t.Fatalf("VIOLATION [%s] %s", check, fmt.Sprintf(format, args...))
}

func (r *run) must(check string, err error) {
	if err != nil {
		r.failf(check, "%v", err)
	}
}

// await calls attempt until it succeeds. The run fails on a timeout, or on a Kafka error that clients don't retry.
func (r *run) await(check string, attempt func() error) {
	r.must(check, retry(attempt))
}

func retry(attempt func() error) error { return retryFor(*waitTimeout, attempt) }

func retryFor(timeout time.Duration, attempt func() error) error {
	deadline := time.Now().Add(timeout)
	for backoff := time.Millisecond; ; backoff = min(2*backoff, 50*time.Millisecond) {
		err := attempt()
		if code, ok := errors.AsType[*kerr.Error](err); err == nil || ok && !code.Retriable && code != kerr.ConcurrentTransactions {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("after %v: %w", timeout, err)
		}
		time.Sleep(backoff)
	}
}

func isAny(err error, codes ...error) bool {
	return slices.ContainsFunc(codes, func(code error) bool { return errors.Is(err, code) })
}

// ignore returns nil if err is one of the codes.
func ignore(err error, codes ...error) error {
	if isAny(err, codes...) {
		return nil
	}
	return err
}

// retryOn makes err retriable if it is one of the codes.
func retryOn(err error, codes ...error) error {
	if isAny(err, codes...) {
		return errors.New(err.Error())
	}
	return err
}

func sortedValues[V any](m map[int]V) []V {
	var values []V
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}
