package stall

import (
	"time"

	"github.com/streambus/streambus/controller"
)

const (
	// maxProbation is the longest probation, as a multiple of the limit.
	maxProbation = 16
	// forgetAfter is the time without slow writes, as a multiple of the limit, after which a stall counts as the first one again.
	forgetAfter = 40
)

// probation keeps a broker with an unreliable disk from flapping. After a stall, no write may take half the limit for a whole period. The
// period starts at the limit, and doubles whenever the disk stalls again soon after it has passed.
type probation struct {
	limit   time.Duration
	period  time.Duration // zero before the first stall
	healthy time.Duration // since the last slow write
	active  bool
}

// observe updates the probation with the age of the oldest unfinished write, and the time since the previous call.
func (p *probation) observe(oldest, elapsed time.Duration) {
	if oldest >= p.limit && !p.active {
		p.active = true
		p.period = min(max(2*p.period, p.limit), maxProbation*p.limit)
	}
	if oldest >= p.limit/2 {
		p.healthy = 0
		return
	}
	p.healthy += elapsed
	if p.healthy >= p.period {
		p.active = false
	}
	if p.healthy >= forgetAfter*p.limit {
		p.period = 0
	}
}

// MayReturn reports whether a broker that has withdrawn may register again. Probation protects clients from a second
// stall, so it must not itself keep them from writing. Once the latest sample is healthy, it is skipped if a partition
// needs the broker, or if more than half of the brokers are out of service, as after a pause of shared storage.
func (d *Detector) MayReturn(image *controller.Image) bool {
	d.mu.Lock()
	p := d.probation
	d.mu.Unlock()
	return !d.Stalled() && (!p.active || p.healthy > 0 && (majorityOfBrokersInactive(image) || d.roles.Defaults.NeedsBroker(image, d.roles.NodeID)))
}

// ProbationLeft returns how much longer the disk must stay free of slow writes, or 0 if there is no probation.
func (d *Detector) ProbationLeft() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.probation.active {
		return 0
	}
	return d.probation.period - d.probation.healthy
}

// majorityOfBrokersInactive reports whether more than half of the registered brokers, including this one, are fenced or
// shutting down.
func majorityOfBrokersInactive(image *controller.Image) bool {
	balance := 0
	for b := range image.Brokers() {
		if b.Active() {
			balance--
		} else {
			balance++
		}
	}
	return balance > 0
}
