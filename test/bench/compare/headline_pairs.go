package main

// The order of the headline's rounds. A machine's speed drifts, so only rounds that directly follow each other are compared.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"
)

const (
	// roundGrace is how much longer than its load a round may take.
	roundGrace = 3 * time.Minute

	// A rate is steady once steadyPasses in a row have not exceeded the best earlier one by more than the factor steadyGain.
	steadyPasses = 3
	steadyGain   = 1.03
)

// turns returns the systems of a load. The reference is second, so that its round is next to that of each of two policies.
func (u *headlineRun) turns(l headlineLoad) []*system {
	last := len(u.clusters) - 1
	turns := slices.Compact([]*system{u.clusters[0], u.clusters[last]})
	if l.allPolicies && last > 0 {
		turns = append(turns, u.clusters[1:last]...)
	}
	return turns
}

// measureLoad saves each pair as it ends. It repeats discarded ones, at most as many as it needs. A failure skips the remaining pairs.
func (u *headlineRun) measureLoad(ctx context.Context, l headlineLoad) (err error) {
	wanted := u.settings.rounds
	if l.once {
		wanted = 1
	}
	missing := wanted - len(u.saved.accepted(l.name))
	for attempt := 0; len(u.saved.accepted(l.name)) < wanted && err == nil; attempt++ {
		isRepeat := attempt >= missing
		if isRepeat && (attempt >= missing+wanted || u.repeated >= u.repeatTime) {
			err = fmt.Errorf("the machine was steady in only %d of %d pairs; run again with the same -results", len(u.saved.accepted(l.name)), wanted)
			break
		}
		began := time.Now()
		var p pair
		p, err = u.measurePair(ctx, l)
		if isRepeat {
			u.repeated += time.Since(began)
		}
		if err == nil {
			u.saved.Loads[l.name] = append(u.saved.Loads[l.name], p)
			u.logf("%s: the calibration moved by %.0f%%; %d of %d pairs count", l.name, 100*p.Drift, len(u.saved.accepted(l.name)), wanted)
			err = u.saved.save(u.results)
		}
	}
	if ctx.Err() != nil {
		return nil // the caller reports the interruption
	}
	for _, y := range u.clusters {
		err = errors.Join(err, y.deleteTopic(ctx))
	}
	if err != nil {
		err = fmt.Errorf("%s: %w", l.name, err)
		u.logf("%v", err)
	}
	return err
}

// measurePair runs a round on each system, in the opposite order to the previous pair, and the calibration load around each.
func (u *headlineRun) measurePair(ctx context.Context, l headlineLoad) (p pair, _ error) {
	turns := u.turns(l)
	err := u.prepare(ctx, l, turns)
	if err != nil {
		return p, err
	}
	if len(u.saved.Loads[l.name])%2 == 1 {
		slices.Reverse(turns)
	}
	p.Rounds = map[string]values{}
	calibrations := []time.Duration{u.calibrate()}
	for _, y := range turns {
		v, err := u.measureRound(ctx, l, y)
		if err != nil {
			return p, errors.Join(fmt.Errorf("%s: %w", y.name, err), y.stop(ctx.Err() == nil))
		}
		calibrations = append(calibrations, u.calibrate())
		u.logf("%s on %s: %s; calibration %s", l.name, y.name, showFigures(v), calibrations[len(calibrations)-1].Round(time.Millisecond/10))
		p.Rounds[y.name] = v
	}
	if !l.once {
		p.Drift = float64(slices.Max(calibrations))/float64(slices.Min(calibrations)) - 1
	}
	return p, nil
}

// measureRound leaves the system idle, and without a topic unless the load's next round needs it.
func (u *headlineRun) measureRound(ctx context.Context, l headlineLoad, y *system) (values, error) {
	ctx, cancel := context.WithTimeout(ctx, u.duration+u.lag+roundGrace)
	defer cancel()
	u.meter = meter{enabled: true, log: u.log}
	if u.perfDir != "" && y.name != onKafka {
		u.meter.profiles = u.perfDir + "/" + l.name + "-" + y.name
	}
	v, err := l.run(ctx, u, y)
	if err == nil && l.fill == nil {
		err = y.deleteTopic(ctx)
	}
	return v, errors.Join(err, ctx.Err())
}

// prepare gives a load warm clusters with the records that it reads, or else an idle machine.
func (u *headlineRun) prepare(ctx context.Context, l headlineLoad, turns []*system) (err error) {
	if l.ownCluster {
		for _, y := range u.clusters {
			err = errors.Join(err, y.stop(false))
		}
		return errors.Join(err, ctx.Err())
	}
	anyNew := slices.ContainsFunc(turns, func(y *system) bool { return y.node == nil })
	for _, y := range turns {
		err = u.prepareSystem(ctx, l, y)
		if err != nil {
			return errors.Join(fmt.Errorf("prepare %s: %w", y.name, err), y.stop(ctx.Err() == nil))
		}
	}
	if anyNew { // only now, because Kafka's heap needs whole huge pages
		u.releasePages()
		u.releasePages = keepPagesPresent(int64(u.racks) * u.streamBytes) // the page cache of the longest round
	}
	return nil
}

func (u *headlineRun) prepareSystem(ctx context.Context, l headlineLoad, y *system) (err error) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout+u.maxWarmUp+roundGrace)
	defer cancel()
	if y.node == nil {
		u.logf("starting %s", y.name)
		err = y.start(ctx)
		if err == nil {
			err = u.warmUpSystem(ctx, y)
		}
	}
	if err == nil && l.fill != nil && y.topic == "" {
		err = l.fill(ctx, u, y)
	}
	return err
}

// warmUpSystem repeats a pass until its rate is steady. Rates are scaled by the calibration, so that a slower machine does not hide a rise.
func (u *headlineRun) warmUpSystem(ctx context.Context, y *system) error {
	var rates []float64
	began := time.Now()
	for len(rates) == 0 || (!isSteady(rates) && time.Since(began) < u.maxWarmUp) {
		rate, err := u.warmUpPass(ctx, y)
		if err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
		calibration := u.calibrate()
		rates = append(rates, rate*calibration.Seconds())
		u.logf("warming up %s: %s records/s; calibration %s", y.name, thousands(rate), calibration.Round(time.Millisecond/10))
	}
	outcome := "was steady"
	if !isSteady(rates) {
		outcome = "was not yet steady"
	}
	u.saved.WarmUps = append(u.saved.WarmUps, fmt.Sprintf("%s %s after %.0f s", systemTitle(y.name), outcome, time.Since(began).Seconds()))
	return nil
}

func isSteady(rates []float64) bool {
	earlier := len(rates) - steadyPasses
	return earlier > 0 && slices.Max(rates[earlier:]) <= steadyGain*slices.Max(rates[:earlier])
}

// warmUpPass returns the rate of a stream. It first sends the other loads' requests, because a JVM compiles only the code that it has run.
func (u *headlineRun) warmUpPass(ctx context.Context, y *system) (rate float64, err error) {
	err = y.createTopic(ctx)
	if err == nil {
		_, err = u.produce(ctx, y, stockWait, u.warmUp/5, "linger.ms=0")
	}
	if err == nil {
		_, err = u.produce(ctx, y, stockStream, u.warmUp/5, "compression.type=lz4", "load.groups=2")
	}
	if err != nil {
		return 0, err
	}
	v, err := u.produce(ctx, y, stockStream, u.warmUp)
	if err != nil {
		return 0, err
	}
	return v[recordsSec], y.deleteTopic(ctx)
}

// calibrate returns how long all processors take for a fixed amount of copying and sorting. It is a median, because idle nodes wake up briefly.
func calibrate() time.Duration {
	const tries, sorts, numbers = 7, 10, 100_000
	input := rand.New(rand.NewPCG(1, 2)).Perm(numbers)
	times := make([]time.Duration, tries)
	for i := range times {
		began := time.Now()
		var workers sync.WaitGroup
		for range runtime.NumCPU() {
			workers.Go(func() {
				scratch := make([]int, numbers)
				for range sorts {
					copy(scratch, input)
					slices.Sort(scratch)
				}
			})
		}
		workers.Wait()
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[tries/2]
}
