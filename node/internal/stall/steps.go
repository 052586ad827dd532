package stall

import (
	"errors"
	"fmt"
	"time"

	"github.com/streambus/streambus/internal/system/pause"
)

// stalledStepTimeout is how long a step of a shutdown may run while a disk is stalled.
const stalledStepTimeout = 2 * time.Second

// Step is one step of a shutdown. Name completes the error message "timed out while".
type Step struct {
	Name string
	Run  func() error
}

// RunSteps runs steps in order and joins their errors. It returns early if one takes longer than timeout, or than two seconds with a
// stalled disk. The steps then continue in the background. Skipping one would be unsafe: the lock of a directory, for example, must
// outlast every write to it.
func (d *Detector) RunSteps(timeout time.Duration, steps []Step) error {
	results := make(chan error, len(steps))
	go func() {
		for _, s := range steps {
			results <- s.Run()
		}
	}()
	var errs []error
	for _, s := range steps {
		finished, err := d.await(results, timeout)
		if !finished {
			return errors.Join(append(errs, fmt.Errorf("timed out while %s: %w", s.Name, err))...)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// await returns a step's result, or the reason to stop waiting. Like run, it counts running time.
func (d *Detector) await(result <-chan error, timeout time.Duration) (finished bool, err error) {
	timer := d.clock.NewTimer(d.interval)
	defer timer.Stop()
	began := pause.RunningTime(d.clock)
	healthyAt := began
	for now := began; now.Sub(began) < timeout; {
		select {
		case err := <-result:
			return true, err
		case <-timer.C():
			timer.Reset(d.interval)
		}
		now = pause.RunningTime(d.clock)
		if stalls := d.Stalls(); len(stalls) == 0 {
			healthyAt = now
		} else if now.Sub(healthyAt) >= stalledStepTimeout {
			return false, fmt.Errorf("the disk of %s is stalled. The next start recovers as after a crash", stalls[0].Path)
		}
	}
	return false, fmt.Errorf("not finished after %v. The next start recovers as after a crash", timeout)
}
