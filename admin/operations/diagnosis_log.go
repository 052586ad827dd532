package operations

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/internal/delivery"
)

// connectionLog has the latest state of each address that a command has dialled.
type connectionLog struct {
	mu        sync.Mutex
	target    *Target // of the last client
	endpoints map[string]*endpoint
	warned    map[string]bool // by subject
	closed    bool
}

type endpoint struct {
	address      string
	broker       int32 // that advertises the address; negative if it is only a bootstrap address
	connected    bool  // at any time
	err          error // of the last attempt to connect
	failingSince time.Time
	awaited      string // the name of the request without a response, if any
}

// warnAfter is how long connections to a broker fail before the user is warned. A broker that has stopped is replaced sooner.
const warnAfter = 3 * time.Second

// options returns the options that make a client of the target report to the Diagnosis.
func (d *Diagnosis) options(t Target) []kgo.Opt {
	if d == nil {
		return nil
	}
	d.connections.mu.Lock()
	defer d.connections.mu.Unlock()
	d.connections.target = &t
	return []kgo.Opt{kgo.WithHooks(connectionHooks{d})}
}

// warn calls Warn, unless it has done so for the subject.
func (d *Diagnosis) warn(subject, text string) {
	l := &d.connections
	l.mu.Lock()
	defer l.mu.Unlock()
	if d.Warn == nil || l.closed || l.warned[subject] {
		return
	}
	if l.warned == nil {
		l.warned = map[string]bool{}
	}
	l.warned[subject] = true
	d.Warn(oneLine(text))
}

// warnOfRetries implements delivery.ProducerOptions.Retrying. Failed connections have their own warning.
func (d *Diagnosis) warnOfRetries(topic string, cause *delivery.ProduceError) {
	if d != nil && cause.Code != kerr.NetworkException {
		d.warn(cause.Code.Message, fmt.Sprintf("produce to %s: %s; retrying, see `streambus cluster health`", topic, strings.TrimSuffix(cause.Error(), ".")))
	}
}

func (l *connectionLog) lastTarget() (_ Target, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.target == nil {
		return Target{}, false
	}
	return *l.target, true
}

// snapshot returns the endpoints, sorted by address.
func (l *connectionLog) snapshot() (list []endpoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, address := range slices.Sorted(maps.Keys(l.endpoints)) {
		list = append(list, *l.endpoints[address])
	}
	return list
}

// update changes the endpoint of a broker, and returns a copy of the result.
func (l *connectionLog) update(broker kgo.BrokerMetadata, change func(*endpoint)) endpoint {
	address := net.JoinHostPort(broker.Host, strconv.Itoa(int(broker.Port)))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.endpoints == nil {
		l.endpoints = map[string]*endpoint{}
	}
	e := l.endpoints[address]
	if e == nil {
		e = &endpoint{address: address, broker: -1}
		l.endpoints[address] = e
	}
	if broker.NodeID >= 0 {
		e.broker = broker.NodeID
	}
	change(e)
	return *e
}

// connectionHooks keeps kgo's hooks out of the methods of Diagnosis.
type connectionHooks struct{ d *Diagnosis }

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (h connectionHooks) OnBrokerConnect(broker kgo.BrokerMetadata, took time.Duration, _ net.Conn, err error) {
	if errors.Is(err, context.Canceled) || errors.Is(err, kgo.ErrClientClosed) {
		return
	}
	e := h.d.connections.update(broker, func(e *endpoint) {
		if e.err == nil {
			e.failingSince = time.Now().Add(-took)
		}
		e.err = err
		e.connected = e.connected || err == nil
	})
	covered := !e.connected && h.d.noAddress.Load()
	if err != nil && broker.NodeID >= 0 && !covered && time.Since(e.failingSince) >= warnAfter {
		h.d.warn(e.address, e.failure()+"; retrying")
	}
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (h connectionHooks) OnBrokerWrite(broker kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if err == nil {
		h.d.connections.update(broker, func(e *endpoint) { e.awaited = kmsg.NameForKey(key) })
	}
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (h connectionHooks) OnBrokerRead(broker kgo.BrokerMetadata, _ int16, _ int, _, _ time.Duration, err error) {
	if err == nil {
		h.d.connections.update(broker, func(e *endpoint) { e.awaited = "" })
	}
}
