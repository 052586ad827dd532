package balance

import "time"

// Pace decides when the next copy may begin, so that copies keep to a rate on average.
type Pace struct {
	paid time.Time // when the copies so far would have ended at that rate
}

// paceMemory is for how long an unused rate is saved up. Callers look only now and then: without it they would begin one copy at each look,
// however small.
const paceMemory = 500 * time.Millisecond

// Allows says whether a copy may begin now, and counts it if so. A rate of 0 is no limit.
func (p *Pace) Allows(now time.Time, bytes, perSecond int64) bool {
	if perSecond <= 0 {
		return true
	}
	if now.Before(p.paid) {
		return false
	}
	if earliest := now.Add(-paceMemory); p.paid.Before(earliest) {
		p.paid = earliest
	}
	p.paid = p.paid.Add(time.Duration(float64(bytes) / float64(perSecond) * float64(time.Second)))
	return true
}
