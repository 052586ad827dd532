package coordinator

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/partition"
)

// post is a Courier that hands messages to the test.
type post chan delivery

type delivery struct {
	send machine.Send
	done func(resp any, err error)
}

func (p post) Deliver(sends []machine.Send, _ bool, done func(int, any, error)) {
	for i, s := range sends {
		p <- delivery{s, func(resp any, err error) { done(i, resp, err) }}
	}
}

func (post) Precedes(*partition.Partition, machine.Place) bool { return false }

func (p post) next(t *testing.T) delivery {
	t.Helper()
	testwait.Idle(t, "a message is sent", func() bool { return len(p) > 0 })
	return <-p
}

func (p post) nothing(t *testing.T) {
	t.Helper()
	synctest.Wait()
	select {
	case d := <-p:
		t.Fatalf("%v was sent before its time", d.send)
	default:
	}
}

func withPost(n *node) post {
	p := make(post, 100)
	n.options.Courier = p
	return p
}

func TestMessageWaitsForCommitWithoutTimeout(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var mail post
		n := startNode(t, func(n *node) { mail = withPost(n) })
		n.topic(1)
		release := n.holdSyncs()
		posted := n.submit(0, letter("a"))
		n.parked(0, 1)
		n.advance(time.Minute)
		posted.fails(kafkaproto.ErrCoordinatorNotAvailable) // the reply times out, unlike the message
		mail.nothing(t)
		release()
		d := mail.next(t)
		if want := (machine.Send{To: machine.Place{Topic: "mail", Partition: 3}, Message: "a"}); d.send != want {
			t.Errorf("sent %v, want %v", d.send, want)
		}
		d.done("thanks", nil)
		testwait.Idle(t, "the machine knows", func() bool { return n.request(0, get("letter a")) == "thanks" })
	})
}

// localPost is a post whose destinations share the coordinator's write-ahead log.
type localPost struct{ post }

func (localPost) Precedes(*partition.Partition, machine.Place) bool { return true }

func TestContinuedRepliesAndMessagesAreReleasedOnWrite(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var mail post
		n := startNode(t, func(n *node) {
			mail = withPost(n)
			n.options.Courier = localPost{mail}
		})
		n.topic(1)
		release := n.holdSyncs()
		posted := n.submit(0, letter("a"))
		mail.next(t)
		n.parked(0, 1) // the reply waits for the sync, although the message was sent
		continued := &reply{t: t, ch: make(chan result, 2)}
		n.host.SubmitContinued(0, set{"key", "x"}, func(value any, err error) { continued.ch <- result{value, err} })
		continued.ok(int64(1))
		release()
		n.submit(0, set{"key", "y"}).ok(int64(2)) // its sync covers all earlier records
		posted.ok("posted")
	})
}

func TestFullQueueAcceptsOutcomes(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var mail post
		n := startNode(t, func(n *node) { mail, n.options.QueueLimit = withPost(n), 3 })
		n.topic(1)
		n.submit(0, letter("a")).ok("posted")
		d := mail.next(t)
		n.submit(0, wait("bell"))
		n.submit(0, wait("bell"))
		n.submit(0, get("a")).fails(kafkaproto.ErrCoordinatorNotAvailable) // the message in flight occupies the slot
		d.done("thanks", nil)
		testwait.Idle(t, "the machine knows", func() bool {
			a := n.submit(0, get("letter a")).wait()
			return a.err == nil && a.value == "thanks"
		})
	})
}

func TestOutcomeForDroppedMachineIsDiscarded(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		var mail post
		n := startNode(t, func(n *node) { mail = withPost(n) })
		n.topic(1)
		n.submit(0, letter("a")).ok("posted")
		first := mail.next(t)
		n.submit(0, crash{}).fails(kafkaproto.ErrUnknownServerError)
		second := mail.next(t) // the next machine derives from the log what to send
		first.done("too late", nil)
		n.lead(1)
		third := mail.next(t)
		second.done("too late", nil)
		if got := n.request(0, get("letter a")); got != "open" {
			t.Errorf("the letter is %q", got)
		}
		third.done("thanks", nil)
		testwait.Idle(t, "the machine knows", func() bool { return n.request(0, get("letter a")) == "thanks" })
		testwait.Idle(t, "no place is kept", func() bool { return n.host.view.Load().shards[0].inFlight.Load() == 0 })
	})
}

func TestAMachineThatSendsWithoutACourierFails(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		n := startNode(t, nil)
		n.topic(1)
		n.submit(0, letter("a")).fails(kafkaproto.ErrUnknownServerError)
		if failed := n.failed(); len(failed) != 1 || !errors.Is(failed[0], errNoCourier) {
			t.Errorf("failures: %v", failed)
		}
	})
}

// lossyPost loses some messages and responses, and delivers the others after a random delay.
type lossyPost struct {
	mu       sync.Mutex
	rng      *rand.Rand
	received map[machine.Send]int
}

var errLost = errors.New("lost on the way")

func (p *lossyPost) Deliver(sends []machine.Send, _ bool, done func(int, any, error)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, s := range sends {
		luck, wait := p.rng.IntN(10), time.Duration(p.rng.IntN(3000))*time.Microsecond
		if luck > 1 {
			p.received[s]++
		}
		report := func() {
			if luck <= 3 { // 2 and 3: only the response is lost
				done(i, nil, errLost)
				return
			}
			done(i, "thanks", nil)
		}
		if luck == 9 {
			go report()
			continue
		}
		time.AfterFunc(wait, report)
	}
}

func (*lossyPost) Precedes(*partition.Partition, machine.Place) bool { return false }

// check verifies that exactly the letters in the logs were received.
func (p *lossyPost) check(t *testing.T, n *node) {
	letters := map[string]bool{}
	for i := range int32(2) {
		testwait.Until(t, fmt.Sprintf("all letters of partition %d are answered", i), func() bool {
			a := n.submit(i, countUnacked{}).wait()
			return a.err == nil && a.value == 0
		})
		for _, key := range n.request(i, allLetters{}).([]string) {
			letters[key] = true
		}
	}
	if !letters["first"] {
		t.Error("the first letter is in no log")
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for s := range p.received {
		if !letters[s.Message.(string)] {
			t.Errorf("letter %s was sent, and is in no log", s.Message)
		}
	}
	for key := range letters {
		if p.received[machine.Send{To: mailDestination, Message: key}] == 0 {
			t.Errorf("letter %s was never received", key)
		}
	}
}
