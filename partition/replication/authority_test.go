package replication

import (
	"testing"
	"time"
)

func TestAuthorityWithoutLease(t *testing.T) {
	for name, c := range map[string]struct {
		isr, joining []int32
		two, three   Contact
		noQuorum     bool
		want         Authority
	}{
		"the ISR follows":                                         {isr: []int32{1, 2, 3}, two: Following, three: Following, want: Confirmed},
		"a replica outside the ISR is silent":                     {isr: []int32{1, 2}, two: Following, three: Silent, want: Confirmed},
		"a member has stopped":                                    {isr: []int32{1, 2, 3}, two: Following, three: Stopped, want: Confirmed},
		"a member is silent":                                      {isr: []int32{1, 2, 3}, two: Following, three: Silent, want: Unconfirmed},
		"a replica that may have joined is silent":                {isr: []int32{1, 2}, joining: []int32{3}, two: Following, three: Silent, want: Unconfirmed},
		"all members have stopped":                                {isr: []int32{1, 2, 3}, two: Stopped, three: Stopped, want: Unconfirmed},
		"all members are silent":                                  {isr: []int32{1, 2, 3}, two: Silent, three: Silent, want: Isolated},
		"one is silent and one has stopped":                       {isr: []int32{1, 2, 3}, two: Silent, three: Stopped, want: Isolated},
		"only a replica outside the ISR follows":                  {isr: []int32{1, 2}, two: Silent, three: Following, want: Isolated},
		"ISR of one, the others have stopped":                     {isr: []int32{1}, two: Stopped, three: Stopped, want: Confirmed},
		"ISR of one, the others are catching up":                  {isr: []int32{1}, two: Following, three: Following, want: Confirmed},
		"ISR of one, another may have been elected":               {isr: []int32{1}, two: Stopped, three: Silent, want: Isolated},
		"ISR of one, no controller can have elected another":      {isr: []int32{1}, two: Silent, three: Silent, noQuorum: true, want: Confirmed},
		"silent members may lead since before the quorum stopped": {isr: []int32{1, 2}, two: Silent, three: Silent, noQuorum: true, want: Isolated},
	} {
		s := NewISR(1, Decided{Assignment: Assignment{Replicas: []int32{1, 2, 3}, ISR: c.isr}}, time.Unix(1, 0))
		if c.joining != nil {
			s.pending = &Proposal{Joins: c.joining}
		}
		contacts := map[int32]Contact{2: c.two, 3: c.three}
		if got := s.AuthorityWithoutLease(func(id int32) Contact { return contacts[id] }, func() bool { return c.noQuorum }); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
