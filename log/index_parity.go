package log

import "github.com/streambus/streambus/internal/system/env"

// maintainParity updates the parity files at most once per maintenance interval, and has no timer while the index does not change.
func (e *Engine) maintainParity() {
	worker := e.background.index.NewWorker()
	for {
		select {
		case <-e.tables.Changes():
		case <-e.maintenance.stop:
			return
		}
		timer := e.env.Clock.NewTimer(e.opts.MaintenanceInterval)
		select {
		case <-timer.C():
		case <-e.maintenance.stop:
			timer.Stop()
			return
		}
		worker.Resume()
		err := e.tables.Update(worker, e.mayWriteParity)
		if err != nil && e.usable() == nil && !env.IsNoSpace(err) {
			e.reportRetriable("write the parity of the index", err)
		}
	}
}

func (e *Engine) mayWriteParity() bool { return e.usable() == nil && !e.Full() }
