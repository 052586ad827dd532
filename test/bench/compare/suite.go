package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/streambus/streambus/admin/bench"
)

// plan is what a run of the rows with targets is made of.
type plan struct {
	rows        string // regular expression; empty: all
	pairs       int    // rounds of each side that count
	size        int64  // bytes of values of a round
	kafka       bool
	kafkaWarmUp time.Duration // of a row's load that Kafka has before the row's first round, at least
	rowTimeout  time.Duration
	many        int32         // partitions of the row that is about their number
	members     int           // of the group that rebalances
	spread      int32         // partitions of the rows that are about compaction
	rest        time.Duration // after a load, until memory is read
	idle        time.Duration // after a start, until memory is read
	quiet       time.Duration // how long a broker writes nothing until compaction counts as settled
	warmUp      time.Duration // of an end to end round
	soak        time.Duration // of a backlog row
}

var fullPlan = plan{
	pairs: 5, size: 2_000_000_000, kafka: true, kafkaWarmUp: 30 * time.Second, rowTimeout: 15 * time.Minute,
	many: 10_000, members: 1000, spread: 1000, rest: 30 * time.Second, idle: settle, quiet: 5 * time.Second, warmUp: 2 * time.Second,
	soak: 20 * time.Minute,
}

// The columns of the table.
const (
	ours    = iota // StreamBus
	beside         // what the row's figure is told as a share of: another configuration, a loop
	theirs         // Apache Kafka
	columns = iota
)

// values are what one round found, by the figures' names.
type values map[string]float64

// row is a part of the table: a load, and what is read off it.
type row struct {
	name, title string
	sides       [columns]string // subjects, or any word for what is none; empty: nothing is measured there
	reference   string          // what stands in the column beside
	// begin comes before the first round of a side; may be nil.
	begin   func(ctx context.Context, u *suite, side string) error
	round   func(ctx context.Context, u *suite, side string) (values, error)
	warmUps int // rounds of each side that don't count
	most    int // pairs at most; 0: as many as asked for
	figures []figure
	// sharesWarmUp: the rows of its Kafka run much the same code. They share a warm-up of three times the length, and each adds a third.
	sharesWarmUp bool
	// metersItself: its rounds choose what to pass to suite.meter. In other rows, suite.load meters each load as a whole.
	metersItself bool
	interference bool // it is reported in the table of interference_report.go
	// hasBaselineGoals: its goals also apply to a comparison with the baseline.
	hasBaselineGoals bool
	soaks            bool // each side takes plan.soak, in addition to plan.rowTimeout
}

// outcome is what became of a row.
type outcome struct {
	row   row
	pairs [][columns]values
	err   error
	took  time.Duration
	warm  time.Duration // of this load that Kafka had had before the first round that counted
}

// suite runs rows. Brokers stay up from row to row, unless one fails.
type suite struct {
	settings
	plan   plan
	pool   map[string]*running
	loaded map[string]time.Duration // load that the pool's brokers have had
	filled map[string]string        // side -> the topic that begin has filled
	count  int                      // topics so far
	meter  meter                    // of the current round
	warms  bool                     // the round does not count
	primed *running                 // the last Kafka that primeKafka has loaded
	java   *loadProcess             // nil until a row needs it
	stock  *loadProcess             // likewise
}

// targets runs the rows, and writes the table anew after each of them. The error is about rows that could not be measured, not
// about targets that were missed.
func (s settings) targets(ctx context.Context, p plan) (err error) {
	chosen, err := p.choose()
	if err != nil {
		return err
	}
	s.subjects = nil
	for i, r := range chosen {
		if s.hasBaseline() {
			r = besideEarlier(r)
			chosen[i] = r
		}
		for _, c := range r.active(p) {
			s.subjects = append(s.subjects, r.sides[c])
		}
	}
	defer func() { err = errors.Join(err, s.identity.remove()) }()
	if err := s.provide(ctx); err != nil {
		return err
	}
	u := &suite{settings: s, plan: p, pool: map[string]*running{}, loaded: map[string]time.Duration{}}
	defer func() {
		if err := u.endAll(false); err != nil {
			fmt.Fprintln(s.log, "at the end:", err)
		}
	}()
	return u.run(ctx, chosen)
}

func (u *suite) run(ctx context.Context, rows []row) error {
	var outcomes []outcome
	var failed error
	for _, r := range rows {
		o := u.measure(ctx, r)
		outcomes = append(outcomes, o)
		if o.err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", r.name, o.err))
			fmt.Fprintf(u.log, "%s: %v\n", r.name, o.err)
		}
		if u.out != "-" {
			failed = errors.Join(failed, u.writeTargets(outcomes))
		}
		if ctx.Err() != nil {
			break
		}
	}
	if u.out == "-" {
		failed = errors.Join(failed, u.writeTargets(outcomes))
	}
	return failed
}

// choose finds the rows that are asked for.
func (p plan) choose() ([]row, error) {
	if p.pairs < 1 || p.size < 1 {
		return nil, fmt.Errorf("%d pairs of %d bytes: both must be at least 1", p.pairs, p.size)
	}
	wanted, err := regexp.Compile(p.rows)
	if err != nil {
		return nil, fmt.Errorf("rows: %w", err)
	}
	chosen := slices.DeleteFunc(allRows(), func(r row) bool { return !wanted.MatchString(r.name) })
	if len(chosen) == 0 {
		return nil, fmt.Errorf("unknown row %q (allowed: %s)", p.rows, strings.Join(rowNames(), ", "))
	}
	return chosen, nil
}

// active are the columns that are measured.
func (r row) active(p plan) (list []int) {
	for c, side := range r.sides {
		if side != "" && (c != theirs || p.kafka) {
			list = append(list, c)
		}
	}
	return list
}

// measure runs a row. One that fails takes the brokers with it: the next begins with new ones.
func (u *suite) measure(ctx context.Context, r row) outcome {
	timeout := u.plan.rowTimeout
	if r.soaks {
		timeout += time.Duration(len(r.active(u.plan))) * u.plan.soak
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	o, begun := outcome{row: r}, time.Now()
	u.filled = map[string]string{}
	u.warms = true
	if o.err = u.endUnusedClusters(r); o.err == nil {
		o.err = u.rounds(ctx, &o)
	}
	if o.err != nil {
		o.err = errors.Join(o.err, u.endAll(true))
	} else {
		o.err = u.wind(ctx)
	}
	o.took = time.Since(begun)
	fmt.Fprintf(u.log, "%s took %s\n", r.name, o.took.Round(time.Second))
	return o
}

func (u *suite) rounds(ctx context.Context, o *outcome) error {
	active := o.row.active(u.plan)
	if o.row.begin != nil {
		for _, c := range active {
			if err := o.row.begin(ctx, u, o.row.sides[c]); err != nil {
				return fmt.Errorf("%s: %w", o.row.sides[c], err)
			}
		}
	}
	before := u.loaded[o.row.sides[theirs]]
	if err := u.warmKafka(ctx, o.row); err != nil {
		return err
	}
	kafkaIsWarm := o.row.sharesWarmUp && u.plan.kafkaWarmUp > 0 // it has just had rounds that do not count
	pairs := u.plan.pairs
	if o.row.most > 0 {
		pairs = min(pairs, o.row.most)
	}
	for i := -o.row.warmUps; i < pairs; i++ {
		if u.warms = i < 0; i == 0 {
			o.warm = u.loaded[o.row.sides[theirs]] - before
		}
		order := slices.Clone(active)
		if i%2 != 0 { // the first that counts is A B
			slices.Reverse(order)
		}
		var pair [columns]values
		for _, c := range order {
			if u.warms && c == theirs && kafkaIsWarm {
				continue
			}
			v, err := u.round(ctx, o.row, c)
			if err != nil {
				return err
			}
			pair[c] = v
			if !u.warms {
				fmt.Fprintf(u.log, "%s %2d of %d  %-15s %s\n", o.row.name, i+1, pairs, o.row.sides[c], o.row.show(v))
			}
		}
		if i >= 0 {
			o.pairs = append(o.pairs, pair)
		}
	}
	return nil
}

func (u *suite) round(ctx context.Context, r row, column int) (values, error) {
	if !u.warms {
		// A background job ends the WAL file that has the deleted topic. Records that arrive earlier would have to be copied out of it.
		if b := u.pool[r.sides[column]]; b != nil {
			if err := pause(ctx, u.plan.idlePeriod()*5/4-time.Since(b.removedAt)); err != nil {
				return nil, err
			}
		}
		u.meter = newMeter(u.settings, r, column)
		defer func() { u.meter = meter{} }()
	}
	v, err := r.round(ctx, u, r.sides[column])
	if err == nil {
		err = ctx.Err() // a load that is interrupted returns what it has, which is no round
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", r.sides[column], err)
	}
	return v, nil
}

// warmKafka has a young Kafka do the row's work until its JVM has compiled what is hot in it.
func (u *suite) warmKafka(ctx context.Context, r row) error {
	side := r.sides[theirs]
	if side == "" || r.warmUps == 0 || !u.plan.kafka {
		return nil
	}
	if side == stockKafka {
		if err := primeKafka(ctx, u); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
	}
	from, needed := u.loaded[side], u.plan.kafkaWarmUp
	if r.sharesWarmUp {
		needed = max(3*needed-from, needed/3)
	}
	for u.loaded[side]-from < needed {
		if _, err := u.round(ctx, r, theirs); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
		fmt.Fprintf(u.log, "%s: %s has had %s of this load\n", r.name, side, (u.loaded[side] - from).Round(100*time.Millisecond))
	}
	return nil
}

// broker is the subject's, started if it isn't up.
func (u *suite) broker(ctx context.Context, side string) (*running, error) {
	if b := u.pool[side]; b != nil {
		if b.Running() {
			return b, nil
		}
		delete(u.pool, side)
		return nil, errors.Join(errors.New("exited unexpectedly"), b.stop(true))
	}
	b, err := u.start(ctx, side)
	if err != nil {
		return nil, err
	}
	u.pool[side] = b
	return b, nil
}

// end stops a broker and removes what it has.
func (u *suite) end(side string, failed bool) error {
	b := u.pool[side]
	if b == nil {
		return nil
	}
	delete(u.pool, side)
	delete(u.loaded, side)
	return b.stop(failed)
}

func (u *suite) endAll(failed bool) (err error) {
	for side := range u.pool {
		if e := u.end(side, failed); e != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", side, e))
		}
	}
	for _, jvm := range []*loadProcess{u.java, u.stock} {
		if jvm != nil {
			err = errors.Join(err, jvm.end())
		}
	}
	u.java, u.stock = nil, nil
	syscall.Sync()
	return err
}

// wind removes what a row leaves: topics that it has filled.
func (u *suite) wind(ctx context.Context) (err error) {
	for side, topic := range u.filled {
		err = errors.Join(err, u.remove(ctx, side, topic))
	}
	u.filled = nil
	return err
}

// onTopic puts a load on a topic of its own, which is removed again.
func (u *suite) onTopic(ctx context.Context, side string, partitions int32, load loadFunc) (*bench.Result, error) {
	topic, r, err := u.onNewTopic(ctx, side, partitions, load)
	if err != nil {
		return nil, err
	}
	return r, u.remove(ctx, side, topic)
}

// loadFunc is a load of package bench.
type loadFunc func(context.Context, bench.Target) (*bench.Result, error)

// onNewTopic puts a load on a topic of its own, which stays.
func (u *suite) onNewTopic(ctx context.Context, side string, partitions int32, load loadFunc) (string, *bench.Result, error) {
	u.count++
	topic := fmt.Sprintf("round-%d", u.count)
	r, err := u.load(ctx, side, topic, partitions, load)
	return topic, r, err
}

func (u *suite) load(ctx context.Context, side, topic string, partitions int32, load loadFunc) (*bench.Result, error) {
	b, err := u.broker(ctx, side)
	if err != nil {
		return nil, err
	}
	if u.meter.wholeLoads {
		load = u.meter.withKernelTime(load)
	}
	r, err := b.load(ctx, topic, partitions, load)
	if r != nil {
		u.loaded[side] += time.Duration(r.Seconds * float64(time.Second))
	}
	return r, err
}

// load puts a load on a broker; anything that went wrong in it is an error.
func (r *running) load(ctx context.Context, topic string, partitions int32, load loadFunc) (*bench.Result, error) {
	found, err := load(ctx, r.target(topic, partitions))
	if err == nil {
		err = ctx.Err()
	}
	if err == nil && found.Errors > 0 {
		err = fmt.Errorf("%d errors, the first: %s", found.Errors, found.FirstError)
	}
	if err != nil {
		return nil, err
	}
	return found, nil
}

func (r *running) target(topic string, partitions int32) bench.Target {
	return bench.Target{
		Bootstrap: []string{r.place.address(0)}, Topic: topic, Partitions: partitions,
		ReplicationFactor: int16(1 + len(r.peers)), PIDs: r.pids(), Security: r.secured,
	}
}

const (
	// removeTimeout is how long a broker may take to unlink a topic's files.
	removeTimeout = 20 * time.Second
	// leftBytes of files may be there after it: those that a broker has made in advance.
	leftBytes = 600 << 20
)

// remove takes a round's data off the disk, and leaves nothing to be written: no round pays for the one before.
func (u *suite) remove(ctx context.Context, side, topic string) error {
	defer syscall.Sync()
	b, err := u.broker(ctx, side)
	if err != nil {
		return err
	}
	if err := bench.DeleteTopic(ctx, b.target(topic, 0)); err != nil {
		return fmt.Errorf("remove topic %s: %w", topic, err)
	}
	b.removedAt = time.Now()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for begun := time.Now(); ; {
		left, err := diskBytes(b.place.dir)
		if err != nil {
			return err
		}
		folders, err := filepath.Glob(filepath.Join(b.place.dir, "data", topic+"-*")) // Kafka's
		if err != nil || left <= leftBytes && len(folders) == 0 {
			return err
		}
		if time.Since(begun) > removeTimeout {
			fmt.Fprintf(u.log, "%s still has %d MB on disk and %d folders of its topic, %s after that was removed\n", side, left>>20, len(folders), removeTimeout)
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
}

// diskBytes is what the files below dir take on disk. Files that go meanwhile don't count, nor those that StreamBus keeps to write them again.
func diskBytes(dir string) (int64, error) { return allocatedBytes(dir, ".spare") }

// allocatedBytes is the disk space of the files below dir, except for those with the given extensions.
func allocatedBytes(dir string, except ...string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || slices.Contains(except, filepath.Ext(d.Name())) {
			return ignoreGone(err)
		}
		info, err := d.Info()
		if err != nil {
			return ignoreGone(err)
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			sum += st.Blocks * 512
		}
		return nil
	})
	return sum, err
}

func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
