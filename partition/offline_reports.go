package partition

import (
	"maps"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition/internal/worker"
)

// offlineReporter keeps the metadata's list of this broker's offline replicas equal to Manager.lostLogs, so that every broker can list
// them in its Metadata responses.
type offlineReporter struct {
	m      *Manager
	worker worker.Worker
}

// start requests a comparison after a change of the replicas or the metadata. Manager.applyMu is held.
func (r *offlineReporter) start(image *controller.Image) {
	if len(r.m.lostLogs) > 0 || (controller.OfflineReplicas{Image: image}).Exist() {
		r.worker.Wake()
	}
}

// run compares at most once per maxReportInterval, because a failed disk may have many replicas.
func (r *offlineReporter) run() {
	m := r.m
	m.applyMu.Lock()
	ids := slices.Collect(maps.Keys(m.lostLogs))
	m.applyMu.Unlock()
	err := r.report(ids)
	if err != nil {
		r.worker.Wake()
	}
	m.reportRetry("report_offline_replicas", err, "partitions", len(ids))
	env.Sleep(m.ctx, m.env.Clock, maxReportInterval)
}

func (r *offlineReporter) report(ids []kafkaproto.TopicPartition) error {
	m := r.m
	image := m.image.Load()
	self, registered := image.Broker(m.nodeID)
	if !registered {
		return nil
	}
	slices.SortFunc(ids, kafkaproto.TopicPartition.Compare)
	report := controller.ReportOfflineReplicas{BrokerID: m.nodeID, BrokerEpoch: self.Epoch, Partitions: ids}
	if !(controller.OfflineReplicas{Image: image}).Outdated(report) {
		return nil
	}
	_, err := m.submit(report)
	return err
}
