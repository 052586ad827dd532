package log

import (
	"cmp"
	"sync/atomic"
	"time"
)

// tuning holds the options that can change while the engine runs. 0 means the value with which the engine was opened.
type tuning struct {
	producerExpiration, flushInterval, cleanInterval, cleanMap, cleanRate, cleanThreads atomic.Int64
	flushPolicy                                                                         atomic.Int32
	// lastConfig is the configuration of a log that was set last. Logs with an equal one share it.
	lastConfig atomic.Pointer[LogConfig]
}

// SetCleaning changes Options.CleanInterval, Options.CleanMapBytes and how many bytes per second compaction by key may read. It has
// effect from the next pass on. 0 means the value with which the engine was opened, and no limit for the rate.
func (e *Engine) SetCleaning(interval time.Duration, mapBytes, bytesPerSecond int64) {
	e.tuned.cleanInterval.Store(int64(interval))
	e.tuned.cleanMap.Store(mapBytes)
	e.tuned.cleanRate.Store(bytesPerSecond)
}

// SetCleanerThreads sets how many logs may be compacted by key in parallel (default 1). The threads share the memory and the rate of
// SetCleaning.
func (e *Engine) SetCleanerThreads(n int) { e.tuned.cleanThreads.Store(int64(n)) }

// SetProducerExpiration changes Options.ProducerExpiration, from the next check of idle producers on.
func (e *Engine) SetProducerExpiration(d time.Duration) { e.tuned.producerExpiration.Store(int64(d)) }

// SetFlushInterval changes Options.FlushInterval from the next write on.
func (e *Engine) SetFlushInterval(d time.Duration) { e.tuned.flushInterval.Store(int64(d)) }

// SetFlushPolicy changes Options.FlushPolicy for the engine's own records, such as the creation of a log. Logs change theirs with
// Log.SetConfig.
func (e *Engine) SetFlushPolicy(p FlushPolicy) { e.tuned.flushPolicy.Store(int32(p)) }

func (e *Engine) flushPolicy() FlushPolicy {
	return cmp.Or(FlushPolicy(e.tuned.flushPolicy.Load()), e.opts.FlushPolicy)
}

func (e *Engine) producerExpiration() time.Duration {
	if d := e.tuned.producerExpiration.Load(); d > 0 {
		return time.Duration(d)
	}
	return e.opts.ProducerExpiration
}

func (e *Engine) flushInterval() time.Duration {
	if d := e.tuned.flushInterval.Load(); d > 0 {
		return time.Duration(d)
	}
	return e.opts.FlushInterval
}
