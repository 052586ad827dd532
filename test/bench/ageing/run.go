package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/streambus/streambus/internal/system/env"
)

const (
	pollInterval = 500 * time.Millisecond
	waitTimeout  = 5 * time.Minute

	// A broker is idle when the device has transferred less than idleBytes in idlePeriod. With a sort backlog, it gets four times as long.
	idleBytes  = 2 << 20
	idlePeriod = 5 * time.Second
)

// run is a row in progress.
type run struct {
	settings
	row
	began   time.Time
	scratch string // a directory that is not on the device
	device  *device
	broker  *broker
}

// withDevice calls measure with the row's device, and removes everything afterwards.
func (s settings) withDevice(w row, measure func(*run) error) (err error) {
	r := &run{settings: s, row: w, began: time.Now()}
	r.scratch, err = os.MkdirTemp(s.dir, "streambus-ageing-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(r.scratch)) }()
	if s.cloud {
		r.device, err = openDevice(s.cloudMount)
	} else {
		r.device, err = newDevice(r.scratch, w.fileSystem, s.capacity)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.device.close()) }()
	return measure(r)
}

func (r *run) startLeader(ctx context.Context) (err error) {
	r.broker, err = r.startBroker(ctx, r.system, r.scratch, filepath.Join(r.device.mountPoint, "data"), nil)
	return err
}

func (r *run) startFollower(ctx context.Context) (*broker, error) {
	return r.startBroker(ctx, r.system, r.scratch, filepath.Join(r.scratch, "follower"), r.broker)
}

// detail prints figures that are not in the table.
func (r *run) detail(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%s %s at %.0f s: %s\n", r.system, r.name(), time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

// account returns and prints the cost of a step, which returns the bytes that it has produced.
func (r *run) account(title string, step func() (int64, error)) (c cost, m metrics, err error) {
	before, err := r.broker.metrics()
	if err != nil {
		return c, m, err
	}
	c.traffic, err = r.device.during(func() (err error) {
		c.bytes, err = step()
		return errors.Join(err, r.device.sync())
	})
	if err != nil {
		return c, m, fmt.Errorf("%s: %w", title, err)
	}
	m, err = r.broker.metrics()
	if err != nil {
		return c, m, err
	}
	m.subtract(before)
	r.detail("%s: %s", title, c)
	if r.system == streambusName {
		r.detail("%s: %.1f syncs per MB; %d WAL files, %d recycled; sort backlog %d MB", title, c.perMB(m.syncs), m.files, m.recycled, m.sortBacklog/1e6)
	}
	if len(m.written) > 0 {
		r.detail("%s: written per byte, by cause: %s", title, shares(m.written, c.bytes))
	}
	return c, m, nil
}

// settle waits for the broker's background work.
func (r *run) settle(ctx context.Context) error {
	var last traffic
	var active time.Time
	work, err := r.device.during(func() error {
		return retry(ctx, func() error {
			now, trafficErr := r.device.traffic()
			m, metricsErr := r.broker.metrics()
			err := errors.Join(trafficErr, metricsErr, r.device.sync())
			if err != nil {
				return err
			}
			recent := now.minus(last)
			if recent.readBytes+recent.writtenBytes >= idleBytes {
				last = now
				active = time.Now()
			}
			if time.Since(active) < idlePeriod || m.sortBacklog > 0 && time.Since(active) < 4*idlePeriod {
				return errors.New("the broker is still using the disk")
			}
			return nil
		})
	})
	if err == nil {
		r.detail("idle after %d MB read and %d MB written", work.readBytes/1e6, work.writtenBytes/1e6)
	}
	return err
}

// retry calls attempt until it succeeds, for at most waitTimeout.
func retry(ctx context.Context, attempt func() error) error {
	for began := time.Now(); ctx.Err() == nil; {
		err := attempt()
		if err == nil {
			return nil
		}
		if time.Since(began) > waitTimeout {
			return fmt.Errorf("after %s: %w", waitTimeout, err)
		}
		env.Sleep(ctx, env.System().Clock, pollInterval)
	}
	return ctx.Err()
}

// beside runs background until work has returned.
func beside(ctx context.Context, background func(context.Context) error, work func() error) error {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan error)
	go func() { done <- background(ctx) }()
	err := work()
	cancel()
	return errors.Join(err, <-done)
}
