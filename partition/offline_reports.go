package partition

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// offlineReporter keeps the metadata's list of this broker's offline replicas equal to Manager.lostLogs, so that every broker can list
// them in its Metadata responses. Manager.applyMu guards its fields.
type offlineReporter struct {
	m       *Manager
	running bool
	again   bool // start was called during the current comparison
	wg      sync.WaitGroup
}

// start requests a comparison after a change of the replicas or the metadata. Manager.applyMu is held.
func (r *offlineReporter) start(image *controller.Image) {
	m := r.m
	if m.quorum == nil || m.ctx.Err() != nil || len(m.lostLogs) == 0 && !(controller.OfflineReplicas{Image: image}).Exist() {
		return
	}
	r.again = true
	if !r.running {
		r.running = true
		r.wg.Go(r.run)
	}
}

// close is called after Manager.ctx is cancelled.
func (r *offlineReporter) close() {
	r.m.applyMu.Lock()
	r.again = false // the lock orders this after any start that has not seen the cancellation
	r.m.applyMu.Unlock()
	r.wg.Wait()
}

// run compares at most once per maxReportInterval, because a failed disk may have many replicas.
func (r *offlineReporter) run() {
	m := r.m
	failed := false
	for {
		m.applyMu.Lock()
		r.running = (r.again || failed) && m.ctx.Err() == nil
		r.again = false
		if !r.running {
			m.applyMu.Unlock()
			return
		}
		ids := slices.Collect(maps.Keys(m.lostLogs))
		m.applyMu.Unlock()

		err := r.report(ids)
		failed = err != nil
		if !errors.Is(err, kafkaproto.ErrUnsupportedVersion) { // expected until the controller is upgraded
			m.reportRetry("report_offline_replicas", err, "partitions", len(ids))
		}
		env.Sleep(m.ctx, m.env.Clock, maxReportInterval)
	}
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
	ctx, cancel := context.WithTimeout(m.ctx, m.replica.lag)
	defer cancel()
	_, err := m.quorum.Submit(ctx, report)
	return err
}
