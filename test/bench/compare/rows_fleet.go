package main

// Rows with the many small clients of package fleet.

import (
	"context"
	"fmt"
	"time"

	"github.com/streambus/streambus/admin/bench"
	"github.com/streambus/streambus/test/bench/internal/fleet"
)

const (
	endToEndP99 = "end-to-end p99"

	fleetPartitions = 300
)

func fleetRows() []row {
	return []row{
		groupsRow("groups-recent", "written by 32 producers, still in the active WAL file", fillRecent, false),
		groupsRow("groups-older", "after background sorting", fillOlder, true),
	}
}

func (u *suite) fleetOptions(duration time.Duration) fleet.Options {
	return fleet.Options{Producers: 200, Consumers: 100, Rate: 4000, WarmUp: u.plan.warmUp / 2, Duration: duration}
}

// primeKafka runs the fleet once on a new Kafka. The JVM optimizes a method after thousands of calls, and bulk consumers send so few
// requests that they would measure a cold fetch path for minutes.
func primeKafka(ctx context.Context, u *suite) error {
	b, err := u.broker(ctx, stockKafka)
	if err != nil || b == u.primed || u.plan.kafkaWarmUp == 0 {
		return err
	}
	u.primed = b
	fmt.Fprintf(u.log, "warming up %s with the fleet for %s\n", stockKafka, u.plan.kafkaWarmUp)
	o := u.fleetOptions(u.plan.kafkaWarmUp)
	_, err = u.onTopic(ctx, stockKafka, fleetPartitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		r, err := createTopic(ctx, t)
		if err != nil {
			return nil, err
		}
		_, err = fleetTopic(t).Tail(ctx, o, func(work func() error) error { return work() })
		r.Seconds = (o.WarmUp + o.Duration).Seconds()
		return r, err
	})
	return err
}

func fleetTopic(t bench.Target) fleet.Topic {
	return fleet.Topic{Broker: t.Bootstrap[0], Name: t.Topic, Partitions: t.Partitions}
}

func (m meter) forFleet(ctx context.Context, t bench.Target, used *usage) fleet.Meter {
	return func(work func() error) (err error) {
		*used, err = m.measure(ctx, "load", t.PIDs, 0, work)
		return err
	}
}

// groupsRow has 20 consumers read the topic that fill has written.
func groupsRow(name, state string, fill func(plan) loadFunc, awaitSorting bool) row {
	return row{
		name: name, title: "20 consumers each read 12 partitions of 1 KB batches, " + state,
		sides: [columns]string{ours: stockSide, theirs: stockKafka}, warmUps: 1, sharesWarmUp: true, metersItself: true,
		begin: func(ctx context.Context, u *suite, side string) error {
			if side != stockKafka { // start with an empty WAL
				if err := u.end(side, false); err != nil {
					return err
				}
			}
			topic, _, err := u.onNewTopic(ctx, side, stockPartitions, fill(u.plan))
			if err == nil && awaitSorting && side != stockKafka {
				_, err = u.pool[side].settled(ctx, u.plan.quiet)
			}
			if err != nil {
				return err
			}
			u.filled[side] = topic
			return fleetTopic(u.pool[side].target(topic, stockPartitions)).MarkEnd(ctx)
		},
		round: func(ctx context.Context, u *suite, side string) (values, error) {
			return valuesOf(u.load(ctx, side, u.filled[side], stockPartitions, func(ctx context.Context, t bench.Target) (*bench.Result, error) {
				var used usage
				bytes, err := fleetTopic(t).FanOut(ctx, 20, u.meter.forFleet(ctx, t, &used))
				seconds := used.elapsed.Seconds()
				return &bench.Result{Seconds: seconds, Bytes: bytes, BytesSec: float64(bytes) / seconds, Broker: &bench.Process{CPUSeconds: used.cpu().Seconds()}}, err
			}))
		},
		figures: []figure{{cpuGB, unit("%.2f s"), []goal{ofKafkas(1.5)}}, {gbSec, unit("%.2f"), nil}},
	}
}

// fillRecent writes less than one WAL file at the default size, with the partitions finely interleaved.
func fillRecent(p plan) loadFunc {
	return func(ctx context.Context, t bench.Target) (*bench.Result, error) {
		r, err := createTopic(ctx, t)
		if err != nil {
			return nil, err
		}
		return r, fleetTopic(t).Fill(ctx, 32, p.size/25)
	}
}

// fillOlder writes a little more than two WAL files at the default size.
func fillOlder(p plan) loadFunc { return write(small, max(p.size/8, 1)) }
