package connlimit

import (
	"testing"
	"time"

	"github.com/streambus/streambus/internal/config"
)

// newLimiter returns a Limiter with the listeners CLIENT and BROKERS, of which the latter is the inter-broker listener.
func newLimiter(t *testing.T, capacity int, settings ...string) *Limiter {
	t.Helper()
	c, _, err := config.Load(config.Sources{Set: append([]string{
		"node.id=1", "listeners=CLIENT://127.0.0.1:9092,BROKERS://127.0.0.1:9094", "inter.broker.listener.name=BROKERS",
		"listener.security.protocol.map=CLIENT:PLAINTEXT,BROKERS:PLAINTEXT",
	}, settings...)})
	if err != nil {
		t.Fatal(err)
	}
	l := NewLimiter(c, capacity)
	l.AddListener("CLIENT")
	l.AddListener("BROKERS")
	return l
}

var (
	client    = Conn{Listener: "CLIENT", IP: "192.0.2.1"}
	broker    = Conn{Listener: "BROKERS", IP: "192.0.2.2"}
	forwarded = Conn{Listener: "FORWARDED", IP: client.IP, Exempt: true, Forwarded: true}
)

func checkAdmit(t *testing.T, l *Limiter, c Conn, wantRejection string, wantEvict bool) {
	t.Helper()
	rejection, evict := l.Admit(c)
	if rejection != wantRejection || evict != wantEvict {
		t.Errorf("%+v: got %q and evict %v, want %q and %v", c, rejection, evict, wantRejection, wantEvict)
	}
}

func TestEachLimitRejectsUntilAConnectionIsReleased(t *testing.T) {
	for _, property := range []string{"max.connections", "max.connections.per.ip", "listener.name.client.max.connections"} {
		l := newLimiter(t, 100, property+"=1")
		checkAdmit(t, l, forwarded, "", false)
		checkAdmit(t, l, client, "", false)
		checkAdmit(t, l, client, property, false)
		checkAdmit(t, l, forwarded, "", false)
		l.Release(client)
		checkAdmit(t, l, client, "", false)
		for _, c := range []Conn{client, forwarded, forwarded} {
			l.Release(c)
		}
		if l.total != 0 || len(l.perIP) != 0 {
			t.Errorf("%s: %d connections and %d addresses remain", property, l.total, len(l.perIP))
		}
	}
}

func TestOnlyADedicatedInterBrokerListenerEvicts(t *testing.T) {
	l := newLimiter(t, 100, "max.connections=1")
	checkAdmit(t, l, client, "", false)
	checkAdmit(t, l, broker, "", true)
	l.RemoveListener("CLIENT")
	checkAdmit(t, l, broker, "max.connections", false)
}

func TestBrokersHaveTheirOwnShareOfMemory(t *testing.T) {
	l := newLimiter(t, 1)
	checkAdmit(t, l, client, "", false)
	checkAdmit(t, l, client, "node.memory.bytes", false)
	checkAdmit(t, l, broker, "", false)
	checkAdmit(t, l, broker, "node.memory.bytes", false)
}

func TestClientsShareACreationRateThatSparesBrokers(t *testing.T) {
	l := newLimiter(t, 100, "max.connection.creation.rate=1")
	now := time.Unix(1_700_000_000, 0)
	for range 10 {
		l.Delay("CLIENT", new(Rate), now)
	}
	if wait := l.Delay("CLIENT", new(Rate), now); wait != time.Second {
		t.Errorf("a client waits %v", wait)
	}
	if wait := l.Delay("BROKERS", new(Rate), now); wait != 0 {
		t.Errorf("a broker waits %v", wait)
	}
}

func TestTheRateOfConnectionsCountsTheLastSeconds(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	var r Rate
	for range 20 {
		if wait := r.next(now, 2); wait != 0 {
			t.Fatalf("a burst has to wait %v", wait)
		}
	}
	if wait := r.next(now, 2); wait != 500*time.Millisecond {
		t.Errorf("one more waits %v", wait)
	}
	for range 5 {
		r.next(now, 2)
	}
	if wait := r.next(now, 2); wait != rateWait {
		t.Errorf("many more wait %v", wait)
	}
	if wait := r.next(now.Add(time.Hour), 2); wait != 0 {
		t.Errorf("an hour later one waits %v", wait)
	}
}
