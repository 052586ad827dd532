package partition

import (
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/concurrency/backoff"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/worker"
)

const (
	maxLogsPerReport = 2000

	minReportInterval = 50 * time.Millisecond
	maxReportInterval = time.Second
)

// logReporter sends controller.ReportLogs while a partition of this node has no leader, so that an election can compare
// the logs of its replicas. It also reports the offline replicas of partitions that this node leads, so that they lose
// their leader. Manager.applyMu guards its flags and repeats.
type logReporter struct {
	m       *Manager
	worker  worker.Worker
	waiting bool // a partition may need a report
	confirm bool // another broker was fenced, and the controller must learn that this one is alive
	repeats int
}

// metadataChanged starts a report if the changes require one. Manager.applyMu is held.
func (r *logReporter) metadataChanged(c controller.Changes) {
	image := r.m.image.Load()
	r.waiting = r.waiting || c.All || slices.ContainsFunc(c.Topics, func(id kafkaproto.TopicID) bool {
		t, ok := image.TopicByID(id)
		return ok && slices.ContainsFunc(t.Partitions, r.leaderless)
	})
	r.confirm = r.confirm || slices.ContainsFunc(c.Brokers, func(id int32) bool {
		b, ok := image.Broker(id)
		return ok && b.Fenced && id != r.m.nodeID
	})
	r.restart()
}

// replicasOffline starts a report, because this node may lead a partition that it cannot serve. Manager.applyMu is held.
func (r *logReporter) replicasOffline() {
	r.waiting = true
	r.restart()
}

func (r *logReporter) restart() {
	r.repeats = 0
	if r.waiting || r.confirm {
		r.worker.Wake()
	}
}

func (r *logReporter) leaderless(p *controller.Partition) bool {
	return p.Leader == controller.NoLeader && hasReplica(p, r.m.nodeID)
}

func (r *logReporter) run() {
	m := r.m
	m.applyMu.Lock()
	delay := backoff.Delay(minReportInterval, maxReportInterval, r.repeats)
	r.repeats++
	self, registered := m.image.Load().Broker(m.nodeID)
	logs, waiting := r.collect()
	r.waiting = waiting
	confirm := r.confirm
	r.confirm = false
	m.applyMu.Unlock()

	if registered && (len(logs) > 0 || confirm) {
		m.reportRetry("report_logs", r.send(self.Epoch, logs), "partitions", len(logs))
	}
	if waiting {
		r.worker.WakeAfter(delay)
	}
}

func (r *logReporter) send(brokerEpoch int64, logs []controller.LogReport) error {
	m := r.m
	for {
		chunk := logs[:min(len(logs), maxLogsPerReport)]
		logs = logs[len(chunk):]
		_, err := m.submit(controller.ReportLogs{BrokerID: m.nodeID, BrokerEpoch: brokerEpoch, Logs: chunk})
		if err != nil || len(logs) == 0 {
			return err
		}
	}
}

// collect returns the reports that are ready, and whether any partition needs one.
func (r *logReporter) collect() (logs []controller.LogReport, waiting bool) {
	m := r.m
	if !r.waiting {
		return nil, false
	}
	for t := range m.image.Load().Topics() {
		for _, p := range t.Partitions {
			id := kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}
			if leadsOffline := p.Leader == m.nodeID && m.lostLogs[id]; !leadsOffline && !r.leaderless(p) {
				continue
			}
			waiting = true
			if report, ready := r.describe(id, p.LeaderEpoch); ready {
				logs = append(logs, report)
			}
		}
	}
	return logs, waiting
}

// describe returns the report for one log. It returns false until the appends of the last leader epoch are in the file,
// because an election must not prefer a log for records that kill -9 would remove.
func (r *logReporter) describe(id kafkaproto.TopicPartition, leaderEpoch kafkaproto.LeaderEpoch) (controller.LogReport, bool) {
	report := controller.LogReport{ID: id, LeaderEpoch: leaderEpoch, Unusable: true}
	p, err := r.m.Partition(id)
	if err != nil || p.Dir().Failed() != nil {
		return report, true
	}
	l := p.log()
	ends := l.Ends()
	positions, _ := l.Positions()
	inFile := kafkaproto.Offset(positions.InFile)
	_, _, report.Unusable = r.m.corruption.firstCorrupt(p)
	report.Start = ends.Start
	report.End = max(ends.Start, inFile)
	report.HighWatermark = min(l.HighWatermark(), report.End)
	epoch, end := l.LastRecordEpoch(), report.End
	for epoch >= 0 && end > ends.Start && len(report.Epochs) < controller.MaxReportedEpochs {
		report.Epochs = append(report.Epochs, controller.EpochEnd{Epoch: epoch, End: end})
		epoch, end = l.EndOfEpoch(epoch - 1)
	}
	return report, ends.Next == inFile
}
