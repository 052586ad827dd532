// Package backoff computes the delays between retries. It is pure: the caller counts the retries, supplies the randomness and waits, with
// env.Sleep or a timer. State machines and the simulator can therefore use it and stay deterministic.
package backoff

import "time"

// Delay returns the delay after a number of earlier retries: first, doubled for each of them, but at most limit. It does not overflow.
func Delay(first, limit time.Duration, retries int) time.Duration {
	retries = max(retries, 0)
	if first > limit>>retries {
		return limit
	}
	return first << retries
}

// Jitter returns a delay between d/2 and d, so that nodes that failed together do not retry together. random comes from env.Rand.
func Jitter(d time.Duration, random uint64) time.Duration {
	if d <= 0 {
		return 0
	}
	return d - time.Duration(random%uint64(d/2+1))
}
