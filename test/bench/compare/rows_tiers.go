package main

// The rows here are about tiered topics.

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"syscall"

	"github.com/streambus/streambus/admin/bench"
)

// Sides that are the same subject in another state.
const (
	fromTheDisk = "from the disk"
	tieringOff  = "tiering off"
)

// startBucket starts the scene's object store.
func (s *scene) startBucket(ctx context.Context) (*running, error) {
	b, err := s.startNew(ctx, subject{command: func(with settings, p place) *exec.Cmd {
		return s.onAnotherMachine(context.WithoutCancel(ctx), exec.Command(with.bucket, "--listen", p.address(0), "--identity", s.identity.file))
	}})
	if err != nil {
		return nil, err
	}
	s.store = "s3://bucket?region=us-east-1&path-style=true&endpoint=https://" + b.place.address(0)
	s.env = []string{"SSL_CERT_FILE=" + s.identity.file, "AWS_ACCESS_KEY_ID=bench", "AWS_SECRET_ACCESS_KEY=secret"}
	return b, nil
}

var tieredProduce = row{
	name: "tiered-produce", title: "produce `always` at 100 MB/s, 1000 x 100 B, while all of it is uploaded",
	sides: [columns]string{ours: withBucket, beside: tieringOff}, reference: tieringOff,
	figures: []figure{
		{recordsSec, thousands, []goal{atLeast(beside, 0.9, "90% of it")}}, {p50, unit("%.2f ms"), nil},
		{p99, unit("%.1f ms"), []goal{atMost(beside, 1.1, "within 10% of it")}}, {cpuGB, unit("%.2f s"), nil},
	},
	round: func(ctx context.Context, u *suite, side string) (values, error) {
		tiered := side != tieringOff
		if !tiered {
			side = withBucket
		}
		return u.onNewBroker(ctx, side, func(s *scene) (values, error) { return s.produceSteadily(ctx, tiered) })
	},
}

// produceSteadily writes half of the plan's size at 100 MB/s. Before, it writes a quarter, so that uploads are under way.
func (s *scene) produceSteadily(ctx context.Context, tiered bool) (values, error) {
	enable := strconv.FormatBool(tiered)
	if _, err := s.admin.CreateTopic(ctx, 1, 1, map[string]*string{"remote.storage.enable": &enable}, oldTopic); err != nil {
		return nil, err
	}
	if err := pause(ctx, s.plan.quiet); err != nil { // a disk stays slow for some seconds after much was removed
		return nil, err
	}
	steady := bench.ProduceOptions{BatchRecords: 1000, RecordSize: 100, Acks: -1, Rate: 1_000_000}
	if _, err := s.b.load(ctx, oldTopic, 1, write(steady, s.plan.size/4)); err != nil {
		return nil, err
	}
	const counter = "streambus_tier_uploaded_bytes_total"
	before, err := s.b.metric(ctx, counter)
	v, err2 := valuesOf(s.b.load(ctx, oldTopic, 1, s.meter.withKernelTime(write(steady, s.plan.size/2))))
	after, err3 := s.b.metric(ctx, counter)
	if err := cmp.Or(err, err2, err3); err != nil {
		return nil, err
	}
	const slack = 300e6 // what waits for a seal, and for an object to be full, differs between the two moments
	if tiered && after-before < float64(s.plan.size/2)-slack {
		return nil, fmt.Errorf("%.0f MB of %d were uploaded meanwhile", (after-before)/1e6, s.plan.size/2e6)
	}
	fmt.Fprintf(s.log, "%.0f MB were uploaded meanwhile\n", (after-before)/1e6)
	return v, nil
}

var coldRead = row{
	name: "cold-read", title: "one consumer of what only the store has, which is a directory in memory",
	sides: [columns]string{ours: withStore, beside: fromTheDisk}, reference: fromTheDisk, most: 3,
	figures: []figure{{gbSec, unit("%.2f"), nil}, {cpuGB, unit("%.2f s"), nil}},
	round: func(ctx context.Context, u *suite, side string) (values, error) {
		return u.onNewBroker(ctx, side, func(s *scene) (values, error) {
			err := s.fillOld(ctx)
			if err == nil && side != fromTheDisk {
				err = s.evictOld(ctx)
			}
			if err != nil {
				return nil, err
			}
			syscall.Sync()
			return valuesOf(s.b.load(ctx, oldTopic, 0, readOnce))
		})
	},
}

// evictOld returns when the disk has nothing of oldTopic any more.
func (s *scene) evictOld(ctx context.Context) error {
	if err := cmp.Or(s.configureOld(ctx, "remote.storage.enable", "true"), s.configureOld(ctx, "local.retention.ms", "1")); err != nil {
		return err
	}
	return until(ctx, func() (bool, error) {
		starts, err := s.admin.ListLocalLogStartOffsets(ctx, oldTopic)
		ends, err2 := s.admin.ListEndOffsets(ctx, oldTopic)
		return starts[oldTopic][0].Offset == ends[oldTopic][0].Offset, cmp.Or(err, err2, ends.Error())
	})
}
