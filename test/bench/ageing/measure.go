package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	samplesPerPass = 128
	spareExtension = ".spare" // of a WAL file that StreamBus keeps for reuse
)

// pass is the cost of writing the disk's capacity once.
type pass struct {
	cost
	forced                                    int64 // writes that acknowledgements have forced
	peakUsed, peakWithoutSpares, peakRetained int64
	peakFiles                                 map[string]int64 // StreamBus's bytes at peakUsed, by extension
	p99                                       float64
}

// ageingRun is a row of the table of costs, in progress.
type ageingRun struct {
	*run
	load          *load
	usable        int64   // the free space of the empty file system
	journalWrites float64 // per sync
	flushed       time.Time
}

func (s settings) measure(ctx context.Context, w row) (result, error) {
	res := result{row: w}
	err := s.withDevice(w, func(base *run) (err error) {
		r := &ageingRun{run: base}
		r.journalWrites, err = r.device.journalWritesPerSync()
		if err != nil {
			return err
		}
		r.usable, err = r.device.free()
		if err != nil {
			return err
		}
		err = r.startLeader(ctx)
		if err != nil {
			return err
		}
		defer r.broker.kill()
		res.passes, err = r.allPasses(ctx)
		if err != nil {
			return err
		}
		return r.measureOldRecords(ctx, &res)
	})
	return res, err
}

func (r *ageingRun) allPasses(ctx context.Context) (passes []pass, err error) {
	valueBytes := r.batchKB * 1000
	keys := max(r.usable/equalPartitions/8/int64(valueBytes), 1)
	r.load, err = newLoad(ctx, r.broker, r.topics(r.usable, r.skewed), valueBytes, keys)
	if err != nil {
		return nil, err
	}
	defer r.load.close()
	tail := func(ctx context.Context) error { return r.load.tail(ctx, topic{kind: long}.name()) }
	err = beside(ctx, tail, func() error {
		for n := range r.passes {
			p, err := r.pass(ctx, fmt.Sprint("pass ", n+1))
			if err != nil {
				return err
			}
			passes = append(passes, p)
		}
		return nil
	})
	return passes, err
}

func (r *ageingRun) pass(ctx context.Context, title string) (p pass, err error) {
	r.load.latencies = nil
	c, m, err := r.account(title, func() (int64, error) { return r.writeCapacity(ctx, &p) })
	if err != nil {
		return p, err
	}
	p.cost = c
	p.p99 = p99(r.load.latencies)
	// A sync divides a write of records in two, which adds half an operation on average. Unless the file is recycled, it also commits the journal.
	recycled := min(float64(m.recycled)/float64(max(m.files, 1)), 1)
	p.forced = int64(float64(m.syncs) * (0.5 + r.journalWrites*(1-recycled)))
	r.detail("%s: peak of %d MB (%d%% full) for %d MB retained", title, p.peakUsed/1e6, 100*p.peakUsed/r.usable, p.peakRetained/1e6)
	if p.peakFiles != nil {
		r.detail("%s: files at the peak, per byte retained: %s", title, shares(p.peakFiles, p.peakRetained))
	}
	return p, nil
}

func (r *ageingRun) writeCapacity(ctx context.Context, p *pass) (produced int64, _ error) {
	for i := int64(1); i <= samplesPerPass; i++ {
		written, err := r.load.write(ctx, r.capacity*i/samplesPerPass-produced, r.rate)
		produced += written
		if err == nil {
			err = r.sample(ctx, p)
		}
		if err == nil && i%(samplesPerPass/8) == 0 {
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
			return 0, err
		}
	}
	return produced, nil
}

func (r *ageingRun) sample(ctx context.Context, p *pass) error {
	var files map[string]int64
	var filesErr error
	if r.system == streambusName {
		files, filesErr = r.device.spaceByExtension()
	}
	free, freeErr := r.device.free()
	retained, err := r.broker.size(ctx)
	used := r.usable - free
	if used > p.peakUsed {
		p.peakUsed = used
		p.peakFiles = files
	}
	p.peakWithoutSpares = max(p.peakWithoutSpares, used-files[spareExtension])
	p.peakRetained = max(p.peakRetained, retained)
	return errors.Join(filesErr, freeErr, err)
}
