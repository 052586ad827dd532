package partition

// Slow disks
//
// The high watermark of a durable topic waits for the sync of every in-sync replica, so one slow disk would determine
// the latency of all partitions that have a replica on it. Four steps prevent that:
//
//  1. Each broker times the syncs of its directories, and compares a suspect one with those of other brokers
//     (internal/slowdisk, which has the thresholds). That needs neither a disk nor the controller, which may itself be
//     on the slow disk.
//  2. It reports the durable replicas in its slow directories. The controller marks them and moves their leaderships
//     (controller/slow_replicas.go).
//  3. Each leader keeps marked followers out of the ISR as long as it has enough other members
//     (replication.ISR.Propose). They keep fetching, so they can rejoin immediately when another replica fails.
//  4. The broker keeps measuring, and withdraws the report when the disk has recovered.
//
// A broker that alone has lost the object store reports its diskless replicas in the same way (diskless.Service.Isolated). So does
// one with the replicas of a directory whose index only a restart can repair. A report of corrupt records (corruption.go) would not do
// there: the replica has nothing to fetch again, so it would rejoin the ISR at once, and then lead again.

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/slowdisk"
	"github.com/streambus/streambus/partition/internal/worker"
)

const (
	// diskRequestTimeout limits a request to a broker or the controller. It allows for a new connection over a slow network.
	diskRequestTimeout = 5 * time.Second
	// The monitor checks once per threshold while a verdict is imminent, and otherwise once per diskCheckPeriod
	// thresholds. The interval never exceeds maxDiskInterval.
	diskCheckPeriod = 4
	maxDiskInterval = time.Second
)

// SlowDisk is a log directory whose syncs have been slow for some seconds.
type SlowDisk struct {
	Dir     *Dir
	Latency time.Duration
	// Outlier is set if other brokers' disks are far faster. Only then do its replicas give up their leaderships and leave ISRs.
	Outlier     bool
	PeerLatency time.Duration // the median at the last comparison; 0 if no other broker has reported one
	// RecoveryLeft is how much longer its syncs must be fast before it counts as recovered.
	RecoveryLeft time.Duration
	// Replicas counts its replicas of durable topics, and InSync those of them that writes still wait for.
	Replicas, InSync int
}

// diskMonitor watches the syncs of the node's directories. Its worker runs only while one of them is not in the
// state slowdisk.Calm, the node is isolated from the object store, an index is corrupt, or the metadata marks a replica of this broker as
// slow.
type diskMonitor struct {
	m         *Manager
	worker    worker.Worker
	quorum    Quorum
	threshold time.Duration // log.dir.slow.sync.ms; 0: no directory is watched
	dirs      []*watchedDir

	// mu guards corrupt and all watchedDirs. The engines' syncers acquire it, so no callback runs under
	// it.
	mu      sync.Mutex
	corrupt []*Dir // with a corrupt index
}

// watchedDir implements log.SyncObserver.
type watchedDir struct {
	monitor *diskMonitor
	dir     *Dir
	meter   slowdisk.Meter
	status  SlowDisk // as of the last check; its Latency is 0 unless the directory is suspect or slow
}

func (d *watchedDir) SyncBegan(bytes int64) {
	now := d.monitor.m.runningTime()
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	d.meter.Began(now, bytes)
}

func (d *watchedDir) SyncEnded() {
	now := d.monitor.m.runningTime()
	d.monitor.mu.Lock()
	defer d.monitor.mu.Unlock()
	if d.meter.Ended(now); d.meter.State(now) != slowdisk.Calm {
		d.monitor.worker.Wake()
	}
}

func (d *watchedDir) probeIfIdle() {
	now := d.monitor.m.runningTime()
	d.monitor.mu.Lock()
	idle := d.meter.NeedsProbe(now)
	d.monitor.mu.Unlock()
	if idle {
		d.dir.Engine.Syncs.Probe()
	}
}

// SlowDisks returns the directories whose syncs are slow. It never waits for a disk.
func (m *Manager) SlowDisks() (disks []SlowDisk) {
	w := &m.disks
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, d := range w.dirs {
		if d.status.Latency > 0 {
			disks = append(disks, d.status)
		}
	}
	return disks
}

func (w *diskMonitor) open(m *Manager, bypass Quorum) {
	w.m = m
	w.quorum = m.quorum
	if bypass != nil {
		w.quorum = bypass
	}
	m.initWorker(&w.worker, w.run)
	w.threshold = m.config.Duration("log.dir.slow.sync.ms")
	for _, dir := range m.dirs {
		if dir.Engine != nil && w.threshold > 0 && m.quorum != nil && m.peers != nil {
			w.dirs = append(w.dirs, &watchedDir{monitor: w, dir: dir, meter: slowdisk.NewMeter(w.threshold)})
		}
	}
	for _, d := range w.dirs {
		d.dir.Engine.Syncs.Observe(d)
	}
	for _, dir := range m.dirs {
		if dir.Engine != nil && w.quorum != nil {
			dir.Engine.OnIndexCorrupt(func() {
				w.mu.Lock()
				defer w.mu.Unlock()
				w.corrupt = append(w.corrupt, dir)
				w.worker.Wake()
			})
		}
	}
	if m.diskless != nil && w.quorum != nil {
		m.diskless.OnIsolated(w.worker.Wake)
	}
}

// metadataChanged lets the leaders on this node act on the slow marks, and keeps this broker's own marks up to date. A
// change of an ISR matters too: with one more member, a slow one can be excluded. Manager.applyMu is held.
func (w *diskMonitor) metadataChanged(s *applyStep, c controller.Changes) {
	slow := controller.SlowReplicas{Image: s.next}
	if w.quorum == nil || !slow.Exist() {
		return // a follower whose mark is gone rejoins with its next fetch
	}
	topics := s.changed
	if slow.Changed(c) {
		topics = w.m.topics
	}
	now := w.m.runningTime()
	for _, id := range slices.SortedFunc(maps.Keys(topics), compareTopics) {
		if h := topics[id]; h != nil {
			for _, p := range h.partitions {
				if p != nil {
					p.checkISR(now)
				}
			}
		}
	}
	if slow.Marked(w.m.nodeID) {
		w.worker.Wake()
	}
}

func (w *diskMonitor) run() {
	busy, urgent := w.check()
	if busy {
		w.worker.Wake()
	} else if !w.worker.Woken() {
		return
	}
	interval := maxDiskInterval
	if urgent && w.threshold > 0 {
		interval = min(interval, w.threshold)
	} else if w.threshold > 0 {
		interval = min(interval, diskCheckPeriod*w.threshold)
	}
	env.Sleep(w.m.ctx, w.m.env.Clock, interval)
}

// check updates the state of all directories, and reports the slow replicas to the controller. busy indicates that
// another check is needed, and urgent that it should follow soon.
func (w *diskMonitor) check() (busy, urgent bool) {
	m := w.m
	image := m.image.Load()
	report := controller.ReportSlowReplicas{BrokerID: m.nodeID}
	for _, d := range w.dirs {
		state, partitions, incomplete := w.checkDir(d, image)
		busy = busy || state != slowdisk.Calm
		urgent = urgent || state == slowdisk.Unsettled || state == slowdisk.Suspect && incomplete
		if state == slowdisk.Slow {
			for _, p := range partitions {
				report.Partitions = append(report.Partitions, p.id)
			}
		}
	}
	w.mu.Lock()
	corrupt := w.corrupt
	w.mu.Unlock()
	if isolated := m.diskless != nil && m.diskless.Isolated(); isolated || len(corrupt) > 0 {
		busy = true
		for _, p := range m.Partitions() {
			if isolated && p.Diskless() || slices.Contains(corrupt, p.Dir()) {
				report.Partitions = append(report.Partitions, p.id)
			}
		}
	}
	slow := controller.SlowReplicas{Image: image}
	self, registered := image.Broker(m.nodeID)
	if !registered || len(report.Partitions) == 0 && !slow.Marked(m.nodeID) {
		return busy, urgent
	}
	if report.BrokerEpoch = self.Epoch; !slow.Outdated(report) {
		return true, urgent
	}
	ctx, cancel := context.WithTimeout(m.ctx, diskRequestTimeout)
	defer cancel()
	_, err := w.quorum.Submit(ctx, report)
	m.reportRetry("report_slow_replicas", err, "partitions", len(report.Partitions))
	return true, true
}

// checkDir returns the state of a directory and its durable replicas. incomplete is set if another broker has yet to measure its disk.
func (w *diskMonitor) checkDir(d *watchedDir, image *controller.Image) (state slowdisk.State, partitions []*Partition, incomplete bool) {
	status := SlowDisk{Dir: d.dir}
	w.mu.Lock()
	state = d.meter.State(w.m.runningTime())
	w.mu.Unlock()
	var brokers []int32
	if state != slowdisk.Calm && d.dir.Failed() == nil {
		partitions, brokers = w.durableReplicas(&status, image)
	}
	if len(partitions) > 0 {
		d.probeIfIdle()
	}
	var peers []slowdisk.Sample
	if state >= slowdisk.Suspect {
		peers = w.requestSamples(brokers)
		status.PeerLatency = medianLatency(peers)
	}

	now := w.m.runningTime()
	w.mu.Lock()
	if state != slowdisk.Calm && len(partitions) == 0 {
		d.meter.Reset(now) // no write waits for these syncs, and probes would only add more
	}
	d.meter.Compare(now, peers)
	state = d.meter.State(now)
	status.Outlier = state == slowdisk.Slow
	if state >= slowdisk.Suspect {
		status.Latency = d.meter.Sample(now).Latency
		status.RecoveryLeft = d.meter.RecoveryLeft()
	}
	changed := status.Outlier != d.status.Outlier
	d.status = status
	w.mu.Unlock()

	if f := w.m.events.SlowDisk; f != nil && changed {
		f(status)
	}
	return state, partitions, slices.ContainsFunc(peers, func(s slowdisk.Sample) bool { return !s.Known })
}

// durableReplicas returns the replicas in a directory whose syncs writes wait for, and counts them in status. It also returns some of the
// active brokers that have other replicas of these partitions.
func (w *diskMonitor) durableReplicas(status *SlowDisk, image *controller.Image) (partitions []*Partition, brokers []int32) {
	self := w.m.nodeID
	for _, p := range w.m.Partitions() {
		part, ok := image.Partition(p.id)
		if !ok || p.Dir() != status.Dir || !p.topic.Load().rules.Durable {
			continue
		}
		partitions = append(partitions, p)
		if slices.Contains(part.ISR, self) {
			status.InSync++
		}
		for _, id := range part.Replicas {
			if id != self && len(brokers) < maxComparedBrokers && !slices.Contains(brokers, id) && image.Active(id) {
				brokers = append(brokers, id)
			}
		}
	}
	status.Replicas = len(partitions)
	return partitions, brokers
}

// slowReplicasOf returns the replicas of a partition that the metadata marks as slow.
func (m *Manager) slowReplicasOf(id kafkaproto.TopicPartition) []int32 {
	slow := controller.SlowReplicas{Image: m.image.Load()}
	if !slow.Exist() {
		return nil
	}
	p, ok := slow.Image.Partition(id)
	if !ok {
		return nil
	}
	return slow.Of(id.Topic, p)
}
