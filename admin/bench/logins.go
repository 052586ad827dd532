package bench

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// LoginsOptions shape the load of Logins. Topic and partitions have no meaning in it.
type LoginsOptions struct {
	Target
	Connections int           // that are opened at a time; default 4
	Duration    time.Duration // of the measured part; default 10 s
	WarmUp      time.Duration // before it
	Once        bool          // each connection tries until it has logged in, and stays. The load ends when all have, or after Duration
	Progress    func(Progress)
}

func (o *LoginsOptions) check() error {
	if err := o.Target.check(); err != nil {
		return err
	}
	setDefault(&o.Connections, 4)
	if o.Duration <= 0 {
		o.Duration = 10 * time.Second
	}
	if o.Once && o.WarmUp > 0 {
		return errors.New("--once cannot be combined with --warm-up")
	}
	if o.Connections < 0 || o.Connections > maxConnections {
		return errors.New("the number of connections is out of range")
	}
	return nil
}

// Logins connects, logs in and hangs up, again and again. Records of the result are logins.
func Logins(ctx context.Context, o LoginsOptions) (*Result, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	if c, err := o.dial(ctx, o.Bootstrap[0]); err != nil { // what can't work at all is said before the load
		return nil, err
	} else if err := c.nc.Close(); err != nil {
		return nil, err
	}
	l := &loginsLoad{o: &o, histogram: newHistogram(1), allIn: make(chan struct{})}
	running, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	r := &Result{Kind: "logins", Connections: o.Connections}
	m := measurement{
		warmUp: o.WarmUp, duration: o.Duration, progress: o.Progress, pids: o.PIDs, ended: l.allIn,
		launch: func() {
			for i := range o.Connections {
				callers.Go(func() { l.run(running, o.Bootstrap[i%len(o.Bootstrap)]) })
			}
		},
		begin: l.begin,
		read:  func() counts { return counts{records: l.done.Load()} },
	}
	err := m.run(ctx, r)
	stop()
	callers.Wait()
	r.Latency = latency("a connection with its login", l.histogram)
	r.Errors, r.FirstError = l.errors, l.firstError
	return r, err
}

type loginsLoad struct {
	o     *LoginsOptions
	done  atomic.Int64
	allIn chan struct{} // closed when each connection has logged in Once

	mu         sync.Mutex
	histogram  *hdrhistogram.Histogram
	errors     int64
	firstError string
}

// begin forgets the times of the warm-up.
func (l *loginsLoad) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.histogram.Reset()
}

func (l *loginsLoad) run(ctx context.Context, addr string) {
	for ctx.Err() == nil {
		from := time.Now()
		c, err := l.o.dial(ctx, addr)
		if err == nil && l.o.Once {
			l.note(time.Since(from), nil)
			<-ctx.Done()
		}
		if err == nil {
			err = c.nc.Close()
		}
		if ctx.Err() != nil {
			return
		}
		l.note(time.Since(from), err)
		if err != nil {
			time.Sleep(10 * time.Millisecond) // a broker that refuses must not be asked in a busy loop
		}
	}
}

func (l *loginsLoad) note(took time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		record(l.histogram, took)
		if l.done.Add(1) == int64(l.o.Connections) && l.o.Once {
			close(l.allIn)
		}
		return
	}
	if l.errors++; l.errors == 1 {
		l.firstError = err.Error()
	}
}
