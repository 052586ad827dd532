package compat

// Power cuts of three nodes on disks with a volatile cache, under a load that keeps every storage job busy. `make chaos-power` runs them.
// SEED, DURATION and CHAOS_FAULTS work as in TestChaos.

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// powerProperties make files small and background jobs frequent.
var powerProperties = []string{
	"min.insync.replicas=2", "log.wal.file.bytes=4194304", "log.wal.recycle.bytes=33554432", "node.memory.bytes=2147483648",
	"log.retention.check.interval.ms=1000", "log.cleaner.backoff.ms=1000",
	"offsets.topic.num.partitions=3", "share.coordinator.state.topic.num.partitions=3", "share.coordinator.state.topic.segment.bytes=1048576",
	"remote.log.storage.system.enable=true", "remote.log.delete.delay.ms=20000", "diskless.gc.interval.ms=10000",
	"log.dir.slow.sync.ms=0", // an emulated disk is slow whenever the processors are busy
}

// powerEvidence are the metrics that must be positive on some node. Otherwise the run has not tested what it claims to.
var powerEvidence = map[string]string{
	"samples with direct writes":  "streambus_directory_direct_writes",
	"sealed WAL files":            "streambus_log_sealed_files_total",
	"recycled WAL files":          "streambus_log_recycled_files_total",
	"sorts":                       "streambus_log_sorts_total",
	"bytes removed by compaction": "streambus_log_cleaned_away_bytes_total",
	"bytes saved by packing":      "streambus_topic_packing_saved_bytes_total",
	"bytes tiered":                "streambus_tier_uploaded_bytes_total",
	"diskless uploads":            `streambus_diskless_requests_total{operation="put"}`,
	"share state records":         "streambus_share_coordinator_records_total",
}

func TestPowerChaos(t *testing.T) {
	r := startPowerChaos(t, "always")
	r.run([]fault{
		{"power cut of one", func() { r.outage(1) }},
		{"power cut of two", func() { r.outage(2) }},
		{"power cut of all", func() { r.outage(3) }},
		{"power cuts during recovery", r.cutDuringRecovery},
		{"power cuts in turn", r.cutInTurn},
		{"power cut of all, and two return", r.recoverWithTwo},
	})
}

// run causes faults until DURATION has passed. None may lose a record.
func (r *powerChaos) run(all []fault) {
	t := r.t
	faults := chooseFaults(t, all)
	var order []int // every fault occurs once before any is repeated
	for end := time.Now().Add(runTime(t, 5*time.Minute)); time.Now().Before(end) && r.found.none() && !t.Failed(); order = order[1:] {
		if len(order) == 0 {
			order = r.rand.Perm(len(faults))
		}
		r.cause(faults[order[0]])
	}
	if r.found.none() {
		r.finish()
	}
	t.Logf("%v; faults %v", r.load, r.counts)
	if !r.found.none() {
		t.Errorf("%v", &r.found)
	}
}

// This is the control of TestPowerChaos.
func TestPowerChaosLosesUnflushedRecords(t *testing.T) {
	r := startPowerChaos(t, "never")
	r.expectLoss(fault{"power cut of all", func() { r.outage(3) }})
}

// expectLoss repeats a fault until it loses a record. A cut can happen to follow a sync, so it may take several.
func (r *powerChaos) expectLoss(f fault) {
	t := r.t
	for i := 0; i < 5 && r.found.none(); i++ {
		r.cause(f)
	}
	if !pollUntil(chaosRecovers, func() bool { return strings.Contains(r.found.String(), "lost: ") }) {
		t.Fatalf("no loss was reported, so these power cuts prove nothing: %v", &r.found)
	}
	t.Logf("as expected: %v", &r.found)
}

// The file's blocks are allocated and flushed, so only the disk's cache can lose the second write.
func TestPowerChaosDiskLosesUnflushedDirectWrites(t *testing.T) {
	needPowerCuts(t)
	ns := newMountNamespace(t)
	disk := newVolatileDisk(t, ns, filepath.Join(t.TempDir(), "disk"), "ext4", volatileDiskBytes)
	file := filepath.Join(disk.dir, "file")
	const size = 64 * volatileBlockBytes
	write := func(letter, conversions string) {
		dd := ns.command("dd", "of="+file, fmt.Sprint("bs=", size), "iflag=fullblock", "oflag=direct", "conv="+conversions)
		dd.Stdin = strings.NewReader(strings.Repeat(letter, size))
		mustRun(t, dd)
	}
	for _, probability := range []float64{0, 0.5} {
		write("a", "notrunc,fsync")
		write("b", "notrunc")
		disk.cutPower(probability, 1)
		disk.reboot()
		contents, err := ns.command("cat", file).Output()
		noError(t, err)
		flushed, unflushed := strings.Count(string(contents), "a"), strings.Count(string(contents), "b")
		if flushed+unflushed != size || flushed == 0 || (unflushed > 0) != (probability > 0) {
			t.Errorf("probability %v: %d flushed and %d unflushed bytes of %d", probability, flushed, unflushed, size)
		}
	}
}

// powerChaos is one run. It has its own clients, because those of TestChaos cannot check compacted topics or share groups.
type powerChaos struct {
	*chaos
	ns       *mountNamespace
	disks    []*volatileDisk
	flags    []string
	walModes []string
	load     *powerLoad
	evidence map[string]int64 // by description
	counters map[string]int64 // the last values, by process and metric
	cuts     int              // of single nodes
}

// needPowerCuts skips a test that was not selected, and fails one whose requirements are missing.
func needPowerCuts(t *testing.T) {
	t.Helper()
	notKafka(t)
	if os.Getenv("POWER") == "" {
		t.Skip("make chaos-power runs it")
	}
	if os.Getuid() != 0 {
		t.Fatal("emulated disks need root")
	}
	for _, tool := range []string{"nsenter", "mount", "umount", "mkfs.ext4"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Fatalf("emulated disks need util-linux and e2fsprogs: %v", err)
		}
	}
}

// newPowerChaos returns a run with a mount namespace, but without nodes.
func newPowerChaos(t *testing.T) *powerChaos {
	needPowerCuts(t)
	r := &powerChaos{chaos: newChaos(t), evidence: map[string]int64{}, counters: map[string]int64{}, walModes: []string{"direct", "auto"}}
	r.seen = &timeline{}
	r.ns = newMountNamespace(t)
	r.program = r.inNamespace("streambus", program)
	return r
}

// inNamespace returns a script of that name, which runs a binary in the mount namespace.
func (r *powerChaos) inNamespace(name, binary string) string {
	script := filepath.Join(r.dir, name)
	binary, err := filepath.Abs(binary)
	noError(r.t, err)
	noError(r.t, os.WriteFile(script, fmt.Appendf(nil, "#!/bin/sh\nexec %s '%s' \"$@\"\n", strings.Join(r.ns.prefix(), " "), binary), 0o755))
	return script
}

func startPowerChaos(t *testing.T, flushPolicy string) *powerChaos {
	r := newPowerChaos(t)
	r.start(flushPolicy)
	return r
}

// start starts the nodes and the load.
func (r *powerChaos) start(flushPolicy string) {
	t := r.t
	if flushPolicy != "always" {
		r.walModes = []string{"auto"}
	}
	store := filepath.Join(r.dir, "store") // keeps its power
	noError(t, os.Mkdir(store, 0o755))
	r.ns.run("mount", "-t", "tmpfs", "-o", "size=1g", "store", store)
	t.Cleanup(r.saveData) // after the nodes have ended
	properties := append([]string{"log.flush.policy=" + flushPolicy, "remote.log.storage.url=file://" + store}, powerProperties...)
	r.startOnDisks([]string{"ext4"}, volatileDiskBytes, properties)
	r.load = startPowerLoad(r.c, &r.found)
	r.load.awaitProgress("the start", 1)
}

// startOnDisks starts each node on its own volatile disk. The nodes take the file systems in turn.
func (r *powerChaos) startOnDisks(fileSystems []string, diskBytes int64, properties []string) {
	t := r.t
	for _, property := range properties {
		r.flags = append(r.flags, "--set", property)
	}
	r.c = newCluster(t, nil)
	for i, b := range r.c.nodes {
		disk := newVolatileDisk(t, r.ns, filepath.Join(r.dir, fmt.Sprint("node", b.id)), fileSystems[i%len(fileSystems)], diskBytes)
		r.disks = append(r.disks, disk)
		b.program = r.program
		b.dir = filepath.Join(disk.dir, "data")
		b.logPath = disk.dir + ".log"
		r.configure(b)
	}
	t.Cleanup(func() { // before the nodes end, if the test fails during a cut
		for i, disk := range r.disks {
			if disk.isOff() {
				r.halt(int32(i + 1))
			}
		}
	})
	r.c.start()
}

// configure chooses the WAL mode of a node's next start. With auto, it changes from buffered to direct writes under load.
func (r *powerChaos) configure(b *broker) {
	b.flags = append(slices.Clone(r.flags), "--set", "log.wal.io="+r.walModes[r.rand.IntN(len(r.walModes))], "--set", fmt.Sprint("broker.rack=rack", b.id))
}

// saveData copies the disks and the object store of a failed run out of the namespace.
func (r *powerChaos) saveData() {
	if !r.t.Failed() {
		return
	}
	args := []string{"tar", "-C", r.dir, "-cSf", filepath.Join(r.dir, "data.tar"), "store"}
	for _, disk := range r.disks {
		args = append(args, filepath.Base(disk.dir))
	}
	if out, err := r.ns.command(args...).CombinedOutput(); err != nil {
		r.t.Logf("saving the data: %v\n%s", err, out)
	}
}

// cause injects a fault, waits until the cluster has recovered, and checks all records and replicas.
func (r *powerChaos) cause(f fault) {
	time.Sleep(r.between(4000, 12_000)) // background jobs reach a random state
	r.collectEvidence(powerEvidence)
	r.counts[f.name]++
	r.seen.note("--- %s", f.name)
	began := time.Now()
	f.do()
	booted := time.Now()
	r.load.awaitProgress(f.name, 1)
	resumed := time.Now()
	r.audit()
	r.t.Logf("%s %s: took %.1f s, clients caught up in %.1f s, checked in %.1f s", began.Format(time.TimeOnly), f.name,
		booted.Sub(began).Seconds(), resumed.Sub(booted).Seconds(), time.Since(resumed).Seconds())
}

func (r *powerChaos) audit() {
	if !r.found.none() {
		return
	}
	for _, b := range r.c.nodes {
		b.waitReady(readyWithin)
	}
	r.c.whole()
	// Replica checks yield to producers. On a busy machine they would fall behind, and the disks would fill up.
	r.load.paused.Store(true)
	defer r.load.paused.Store(false)
	r.compareReplicasOnline()
	for _, topic := range r.load.topics {
		r.load.audit(topic)
	}
}

// compareReplicasOnline runs `cluster verify`. It repeats a check that is incomplete, as after a leader change, but not one that found a difference.
func (r *powerChaos) compareReplicasOnline() {
	eventuallySucceeds(r.t, func() error {
		ctx, cancel := context.WithTimeout(r.t.Context(), waitTimeout)
		defer cancel()
		verify := exec.CommandContext(ctx, program, "cluster", "verify", "-b", r.c.bootstrap())
		verify.SysProcAttr = dieWithParent()
		out, err := verify.CombinedOutput()
		if err == nil {
			return nil
		}
		if strings.Contains(string(out), " 0 different") || !strings.Contains(string(out), " different") {
			r.t.Logf("cluster verify is incomplete: %s", out)
			return fmt.Errorf("cluster verify: %w\n%s", err, out)
		}
		r.found.add("replicas differ: %s", out)
		return nil
	})
}

func (r *powerChaos) outage(nodes int) {
	ids := r.some(nodes)
	r.cut(r.moment(ids[0]), ids...)
	time.Sleep(r.between(0, 9000)) // shorter or longer than the session timeout
	r.boot(ids...)
}

// cutDuringRecovery cuts the power again while nodes replay their logs, truncate them, or catch up.
func (r *powerChaos) cutDuringRecovery() {
	ids := r.some(1 + r.rand.IntN(clusterNodes))
	r.cut(r.moment(ids[0]), ids...)
	for range 1 + r.rand.IntN(3) {
		r.boot(ids[1:]...)
		r.powerOn(ids[0])
		flushes := 1 + r.rand.IntN(4<<r.rand.IntN(6))
		r.c.node(ids[0]).exec()
		r.cut(r.flush(ids[0], flushes, 0), ids...)
	}
	r.boot(ids...)
}

// cutInTurn cuts one node after the other, so that their logs and the ISRs differ when the last one fails.
func (r *powerChaos) cutInTurn() {
	ids := r.some(clusterNodes)
	for _, id := range ids {
		r.cut(r.moment(id), id)
		time.Sleep(r.between(0, 8000))
	}
	r.boot(r.some(clusterNodes)...)
}

// recoverWithTwo checks that any two of three replicas recover from a power failure.
func (r *powerChaos) recoverWithTwo() {
	ids := r.some(clusterNodes)
	r.c.whole() // the promise is for replicas that were in sync
	r.cut(r.moment(ids[0]), ids...)
	ids = r.some(clusterNodes)
	r.boot(ids[:2]...)
	r.load.awaitProgress("the return of two nodes", 1)
	r.boot(ids[2])
}

// moment waits for a moment to cut the power. At a random one the cache is often empty, so most are at the start of a flush. A large flush
// is that of a sorted file or of a follower that catches up.
func (r *powerChaos) moment(id int32) (resume func()) {
	switch r.rand.IntN(4) {
	case 0:
		return func() {}
	case 1:
		return r.flush(id, 1, 0)
	}
	return r.flush(id, 1, 128<<10<<r.rand.IntN(4))
}

// flush waits until a node's disk begins its nth flush of at least minBytes, and holds that flush until resume is called. It gives up after five seconds.
func (r *powerChaos) flush(id int32, n, minBytes int) (resume func()) {
	reached, resumed := make(chan struct{}), make(chan struct{})
	var mu sync.Mutex
	disk := r.disks[id-1]
	disk.onFlush(func(cachedBytes int) {
		mu.Lock()
		defer mu.Unlock()
		if cachedBytes < minBytes {
			return
		}
		if n--; n == 0 {
			close(reached)
			<-resumed
		}
	})
	select {
	case <-reached:
	case <-time.After(5 * time.Second):
	}
	disk.onFlush(nil)
	return func() { close(resumed) }
}

// cut cuts the power of nodes. Their processes are stopped and not yet killed, because a machine without power closes no connections.
func (r *powerChaos) cut(resume func(), ids ...int32) {
	for _, id := range ids {
		r.disks[id-1].cutPower([]float64{0, 0.1, 0.5, 0.9}[r.rand.IntN(4)], r.rand.Uint64())
	}
	resume()
	for _, id := range ids {
		r.c.node(id).alive()
		stopThreads(r.t, r.c.node(id).pid())
	}
	r.cuts += len(ids)
	r.seen.note("    power off: %v", ids)
}

// stopThreads sends SIGSTOP to each thread of a process. The kernel gives a signal for the whole process to one thread, and the others keep
// running if that one waits for the disk.
func stopThreads(t testing.TB, pid int) {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	noError(t, err)
	for _, thread := range threads {
		tid, err := strconv.Atoi(thread.Name())
		noError(t, err)
		_ = syscall.Tgkill(pid, tid, syscall.SIGSTOP) // the thread may have exited
	}
}

// halt ends the process of a node without power.
func (r *powerChaos) halt(id int32) {
	b := r.c.node(id)
	_ = b.process.Signal(os.Kill) // cut has reported an earlier exit
	r.disks[id-1].discardFlushes()
	<-b.process.Exited()
}

func (r *powerChaos) powerOn(id int32) {
	r.halt(id)
	r.disks[id-1].reboot()
	r.configure(r.c.node(id))
	r.seen.note("    power on: %d", id)
}

func (r *powerChaos) boot(ids ...int32) {
	for _, id := range ids {
		r.powerOn(id)
		r.c.node(id).exec()
		time.Sleep(r.between(0, 1000))
	}
}

// collectEvidence adds what the nodes' counters have gained since the last call. Work between a call and the next cut is not counted.
func (r *powerChaos) collectEvidence(metrics map[string]string) {
	for _, b := range r.c.nodes {
		pid, page := b.pid(), b.metricsPage()
		for name, sample := range metrics {
			value := sumSamples(r.t, page, sample)
			if strings.Contains(sample, "_total") {
				counter := fmt.Sprint(pid, sample)
				value, r.counters[counter] = value-r.counters[counter], value
			}
			r.evidence[name] += value
		}
	}
}

// sumSamples adds the samples of a metrics page that start with a prefix.
func sumSamples(t testing.TB, page, prefix string) (sum int64) {
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, prefix) {
			value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			noError(t, err)
			sum += int64(value)
		}
	}
	return sum
}

// finish checks the records and directories a last time, and that the run has exercised every feature.
func (r *powerChaos) finish() {
	r.load.stop()
	r.audit()
	r.collectEvidence(powerEvidence)
	for _, b := range r.c.nodes {
		b.stop()
	}
	for i, b := range r.c.nodes {
		mustRun(r.t, exec.Command(b.program, "verify", b.dir))
		lostBlocks, partialCuts := r.disks[i].losses()
		r.evidence["blocks lost from caches"] += lostBlocks
		r.evidence["cuts that kept part of a cache"] += partialCuts
	}
	r.evidence["records read from the object store"] = r.load.auditedRemote
	r.evidence["confirmed share acknowledgements"] = r.load.confirmed.Load()
	r.t.Logf("%d power cuts of a node", r.cuts)
	for _, name := range slices.Sorted(maps.Keys(r.evidence)) {
		r.t.Logf("%s: %d", name, r.evidence[name])
		if r.evidence[name] == 0 {
			r.t.Errorf("the run had no %s; is DURATION too short?", name)
		}
	}
}
