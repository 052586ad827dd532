package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/env"
)

const (
	samplesPerPass = 256
	startTimeout   = 3 * time.Minute
)

// pass is the cost of writing the disk's capacity once.
type pass struct {
	traffic
	produced               int64
	forced                 int64 // writes that acknowledgements have forced
	peakUsed, peakRetained int64
	meanFull               float64 // share of the file system
}

// run is a row in progress.
type run struct {
	settings
	device        *device
	broker        *broker
	load          *load
	usable        int64   // the free space of the empty file system
	journalWrites float64 // per sync
	flushed       time.Time
}

func (s settings) measure(ctx context.Context, w row) (passes []pass, err error) {
	dir, err := os.MkdirTemp(s.dir, "streambus-ageing-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	r := &run{settings: s}
	r.device, err = newDevice(dir, w.fileSystem, s.capacity)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.device.close()) }()
	r.journalWrites, err = r.device.journalWritesPerSync()
	if err != nil {
		return nil, err
	}
	r.usable, err = r.device.free()
	if err != nil {
		return nil, err
	}
	r.broker, err = s.startBroker(ctx, w.system, dir, filepath.Join(r.device.mountPoint, "data"))
	if err != nil {
		return nil, err
	}
	defer r.broker.kill()
	return r.allPasses(ctx, w)
}

func (r *run) allPasses(ctx context.Context, w row) (passes []pass, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(r.broker.address))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for began := time.Now(); client.Ping(ctx) != nil; {
		if time.Since(began) > startTimeout || ctx.Err() != nil {
			return nil, errors.New("the broker has not started")
		}
		env.Sleep(ctx, env.System().Clock, time.Second)
	}
	conn, err := net.Dial("tcp", r.broker.address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	r.load, err = newLoad(ctx, kadm.NewClient(client), conn, r.usable, w.batchKB*1000, r.deletions)
	if err != nil {
		return nil, err
	}
	for n := 1; n <= r.passes; n++ {
		began := time.Now()
		p, err := r.pass(ctx)
		if err != nil {
			return nil, fmt.Errorf("pass %d: %w", n, err)
		}
		fmt.Fprintf(os.Stderr, "%s %s, pass %d in %.0f s: %s\n", w.system, w.name(), n, time.Since(began).Seconds(), p)
		passes = append(passes, p)
	}
	return passes, nil
}

func (r *run) counters() (traffic, walCounts, error) {
	t, trafficErr := r.device.traffic()
	wal, err := r.broker.walCounts()
	return t, wal, errors.Join(trafficErr, err)
}

func (r *run) pass(ctx context.Context) (p pass, err error) {
	before, walBefore, err := r.counters()
	if err != nil {
		return p, err
	}
	for i := int64(1); i <= samplesPerPass; i++ {
		written, err := r.load.write(ctx, r.capacity*i/samplesPerPass-p.produced, r.rate)
		p.produced += written
		if err == nil {
			err = r.sample(ctx, &p)
		}
		if err == nil && i%(samplesPerPass/16) == 0 {
			err = r.device.flush(r.flushed)
			r.flushed = time.Now()
		}
		if err == nil && r.deletions && i%(samplesPerPass/16) == 0 {
			err = r.load.deleteRecords(ctx)
		}
		if err == nil && r.deletions && i%(samplesPerPass/2) == 0 {
			err = r.load.replaceTemporaryTopic(ctx)
		}
		if err != nil {
			return p, err
		}
	}
	after, wal, err := r.counters()
	p.traffic = after.minus(before)
	// A sync divides a write of records in two, which adds half an operation on average. Unless the file is recycled, it also commits the journal.
	recycled := min((wal.recycled-walBefore.recycled)/max(wal.files-walBefore.files, 1), 1)
	p.forced = int64((wal.syncs - walBefore.syncs) * (0.5 + r.journalWrites*(1-recycled)))
	return p, err
}

func (r *run) sample(ctx context.Context, p *pass) error {
	free, freeErr := r.device.free()
	retained, err := r.load.retained(ctx)
	p.peakUsed = max(p.peakUsed, r.usable-free)
	p.peakRetained = max(p.peakRetained, retained)
	p.meanFull += float64(r.usable-free) / float64(r.usable) / samplesPerPass
	return errors.Join(freeErr, err)
}
