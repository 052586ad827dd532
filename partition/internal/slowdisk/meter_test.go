package slowdisk

import (
	"testing"
	"time"
)

const (
	threshold = 250 * time.Millisecond
	ms        = time.Millisecond
	step      = 10 * ms
)

// disk gives the duration of the sync that begins at a time.
type disk func(at time.Duration) time.Duration

func always(d time.Duration) disk { return func(time.Duration) time.Duration { return d } }

// during is slow within the given pairs of seconds.
func during(d time.Duration, seconds ...time.Duration) disk {
	return func(at time.Duration) time.Duration {
		for i := 0; i < len(seconds); i += 2 {
			if at >= seconds[i]*time.Second && at < seconds[i+1]*time.Second {
				return d
			}
		}
		return step
	}
}

// everyNth is slow for one sync in n.
func everyNth(n int, d time.Duration) disk {
	count := 0
	return func(time.Duration) time.Duration {
		if count++; count%n == 0 {
			return d
		}
		return step
	}
}

// run lets each disk sync without a pause for five minutes, and returns for each when it became slow and stopped being so.
func run(bytes int64, disks ...disk) (changes [][]time.Duration) {
	meters := make([]Meter, len(disks))
	ends := make([]time.Duration, len(disks))
	changes = make([][]time.Duration, len(disks))
	for i := range meters {
		meters[i] = NewMeter(threshold)
	}
	for at := time.Duration(0); at < 5*time.Minute; at += step {
		now := time.Unix(1e9, 0).Add(at)
		for i := range meters {
			m := &meters[i]
			if at >= ends[i] {
				m.Ended(now)
				m.Began(now, bytes)
				ends[i] = at + disks[i](at)
			}
			if at%threshold == 0 {
				var peers []Sample
				for j := range meters {
					if j != i {
						peers = append(peers, meters[j].Sample(now))
					}
				}
				m.Compare(now, peers)
			}
			if slow := m.State(now) == Slow; slow != (len(changes[i])%2 == 1) {
				changes[i] = append(changes[i], at)
			}
		}
	}
	return changes
}

func TestVerdicts(t *testing.T) {
	const s = time.Second
	fast := always(step)
	for name, c := range map[string]struct {
		disks []disk
		bytes int64
		want  []time.Duration // the changes of the first disk, each within a second
		any   bool            // other disks may become slow
	}{
		"0.5 s":              {disks: []disk{during(500*ms, 10, 60), fast, fast}, want: []time.Duration{13, 70}},
		"4 s":                {disks: []disk{during(4*s, 10, 58), fast, fast}, want: []time.Duration{15, 68}},
		"10 s":               {disks: []disk{during(10*s, 10, 60), fast, fast}, want: []time.Duration{21, 70}},
		"every second sync":  {disks: []disk{everyNth(2, s), fast, fast}, want: []time.Duration{3}},
		"one peer":           {disks: []disk{always(s), fast}, want: []time.Duration{3}},
		"two of three":       {disks: []disk{always(s), always(s), fast}, want: []time.Duration{3}, any: true},
		"relapses":           {disks: []disk{during(s, 10, 20, 40, 50, 80, 90), fast, fast}, want: []time.Duration{13, 30, 43, 70, 83, 130}},
		"short remissions":   {disks: []disk{during(s, 10, 20, 28, 30, 38, 40), fast, fast}, want: []time.Duration{13, 50}},
		"the others follow":  {disks: []disk{during(s, 10, 60), during(s, 30, 60), during(s, 30, 60)}, want: []time.Duration{13, 33}},
		"no peers":           {disks: []disk{always(4 * s)}},
		"one long sync":      {disks: []disk{during(14*s, 10, 11), fast, fast}},
		"separate hiccups":   {disks: []disk{during(5*s, 10, 11, 20, 21, 30, 31), fast, fast}},
		"regular spikes":     {disks: []disk{everyNth(100, 500*ms), fast, fast}},
		"below threshold":    {disks: []disk{always(200 * ms), fast, fast}},
		"moderately slower":  {disks: []disk{always(600 * ms), always(150 * ms), always(150 * ms)}},
		"large syncs":        {disks: []disk{always(600 * ms), fast, fast}, bytes: 60 << 20},
		"all slow":           {disks: []disk{during(4*s, 10, 60), during(4*s, 10, 60), during(3*s, 11, 60)}},
		"one recovers last":  {disks: []disk{during(4*s, 10, 63), during(4*s, 10, 58), during(4*s, 10, 58)}},
		"all have one pause": {disks: []disk{during(20*s, 10, 11), during(20*s, 10, 11), during(20*s, 10, 11)}},
	} {
		changes := run(c.bytes, c.disks...)
		ok := len(changes[0]) == len(c.want)
		for i := 0; ok && i < len(c.want); i++ {
			ok = (changes[0][i] - c.want[i]*s).Abs() <= s
		}
		for _, other := range changes[1:] {
			ok = ok && (c.any || len(other) == 0)
		}
		if !ok {
			t.Errorf("%s: changes at %v, want %d s for the first disk", name, changes, c.want)
		}
	}
}

func TestIdlePeersProveNothing(t *testing.T) {
	now := time.Unix(1e9, 0)
	m, peer := NewMeter(threshold), NewMeter(threshold)
	peer.Began(now, 0)
	peer.Ended(now)
	for range 5 {
		m.Began(now, 0)
		now = now.Add(time.Second)
		m.Ended(now)
	}
	if m.Compare(now, []Sample{peer.Sample(now)}); m.State(now) != Suspect || !peer.NeedsProbe(now) {
		t.Fatalf("state %v, peer %+v", m.State(now), peer.Sample(now))
	}
	peer.Began(now, 0)
	peer.Ended(now)
	if m.Compare(now, []Sample{peer.Sample(now)}); m.State(now) != Slow {
		t.Fatalf("after the probe: state %v", m.State(now))
	}
	now = now.Add(time.Hour)
	m.Began(now, 0)
	if m.Ended(now); m.State(now) != Slow {
		t.Error("an hour without syncs counted as a recovery")
	}
}
