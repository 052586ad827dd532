package bench

import "time"

// patiently runs a load for a time, and again for twice as long until its result is enough: on a busy machine a short one may get nothing done.
// It returns the last result, which the caller checks.
func patiently[R any](d time.Duration, load func(time.Duration) (R, error), enough func(R) bool) (R, error) {
	for ; ; d *= 2 {
		if r, err := load(d); err != nil || enough(r) || d > 5*time.Second {
			return r, err
		}
	}
}

func hasRecords(r *Result) bool { return r.Records > 0 }
