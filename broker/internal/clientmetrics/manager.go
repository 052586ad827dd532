// Package clientmetrics decides which metrics clients push, and how often (KIP-714). A client gets the union of the
// subscriptions that match it. The rules are those of Kafka's ClientMetricsManager, so clients see the same errors.
// Package broker calls the Manager from its telemetry handlers.
package clientmetrics

import (
	"container/list"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
	"weak"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// InstanceID is the client instance ID (KIP-714), which a client keeps across connections for the life of its process.
type InstanceID [16]byte

// Valid reports whether a client may use the ID. Zero means none, and Kafka reserves the value 1.
func (i InstanceID) Valid() bool { return i != InstanceID{} && i != InstanceID{15: 1} }

// NewInstanceID returns a random UUID (RFC 4122, version 4) whose text does not begin with a dash.
func NewInstanceID(rand env.Rand) InstanceID {
	var i InstanceID
	rand.Read(i[:])
	i[0], i[6], i[8] = i[0]&0x7f, i[6]&0x0f|0x40, i[8]&0x3f|0x80
	return i
}

// String formats the ID as Kafka does.
func (i InstanceID) String() string { return base64.RawURLEncoding.EncodeToString(i[:]) }

const (
	// maxClients limits the tracked clients. Beyond it, the least recently used one is evicted.
	maxClients = 16384
	// defaultPushInterval applies to clients without a subscription. As in Kafka, it is also the maximum for all
	// others.
	defaultPushInterval = 5 * time.Minute
	// minClientExpiry is the minimum time for which a client is kept after its last request.
	minClientExpiry = time.Minute
)

// Manager tracks clients and their subscriptions. It is safe for concurrent use.
type Manager struct {
	mu            sync.Mutex
	image         weak.Pointer[controller.Image] // the metadata that subscriptions were read from
	configured    map[string]map[string]string
	subscriptions []config.ClientMetrics
	clients       map[InstanceID]*list.Element // elements hold *Client
	lru           *list.List                   // least recently used first
}

// Client is a client instance and its subscription. It is kept small, because every Java client has one even if no
// subscription is configured.
type Client struct {
	id       InstanceID
	Metrics  []string
	Interval time.Duration
	// SubscriptionID changes with Metrics and Interval. A client that pushes with an old ID must request the new
	// subscription first.
	SubscriptionID int32

	lastGet, lastPush time.Time
	expires           time.Time
	terminating       bool
	lastError         error // from the last push; nil if it was accepted, or the client has requested its subscription since
}

// Request holds the parts of a client's request that the manager needs.
type Request struct {
	ID       InstanceID
	Received time.Time
	Image    *controller.Image // the metadata that holds the subscriptions
	// Attribute returns the client's value for a selector of a subscription, such as config.MatchClientID.
	Attribute func(name string) (string, bool)
	// Registered is called if the client is new to the manager.
	Registered func()
}

// NewManager returns a manager without clients.
func NewManager() *Manager {
	return &Manager{clients: map[InstanceID]*list.Element{}, lru: list.New()}
}

// refresh reloads the subscriptions if they have changed. It then drops all clients, so that each may request its new
// subscription immediately.
func (m *Manager) refresh(image *controller.Image) {
	if image == m.image.Value() {
		return
	}
	m.image = weak.Make(image)
	configured := map[string]map[string]string{}
	for name := range image.ConfigNames(controller.ClientMetricsConfig) {
		configured[name] = image.Config(controller.ClientMetricsConfig, name)
	}
	if maps.EqualFunc(configured, m.configured, maps.Equal) {
		return
	}
	m.configured, m.subscriptions = configured, nil
	clear(m.clients)
	m.lru.Init()
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		// The controller has validated the config, so parsing can fail only on a property of a later release. An unknown name is
		// ignored, but the default in place of an unknown value of "match" would select all clients.
		known, _ := config.WithoutRejected(configured[name], configured[name], checkNames)
		if s, err := config.ParseClientMetrics(known); err == nil {
			m.subscriptions = append(m.subscriptions, s)
		}
	}
}

// checkNames returns an error if a subscription has an unknown property.
func checkNames(set map[string]string) error {
	_, err := config.ParseClientMetrics(set)
	if e, ok := errors.AsType[*config.Error](err); ok && e.Unknown {
		return err
	}
	return nil
}

// subscribe creates a client with the union of its matching subscriptions.
func (m *Manager) subscribe(r Request) *Client {
	c := &Client{id: r.ID, Interval: defaultPushInterval, Metrics: []string{}}
	for i := range m.subscriptions {
		if s := &m.subscriptions[i]; s.Matches(r.Attribute) {
			c.Metrics = append(c.Metrics, s.Metrics...)
			c.Interval = min(c.Interval, s.Interval)
		}
	}
	slices.Sort(c.Metrics)
	if c.Metrics = slices.Compact(c.Metrics); slices.Contains(c.Metrics, "*") {
		c.Metrics = []string{"*"}
	}
	text := binary.BigEndian.AppendUint64([]byte(strings.Join(c.Metrics, ",")), uint64(c.Interval))
	half := binary.BigEndian.Uint64(r.ID[:]) ^ binary.BigEndian.Uint64(r.ID[8:])
	c.SubscriptionID = int32(crc32.Checksum(text, castagnoli) ^ uint32(half>>32) ^ uint32(half))
	return c
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// client returns the client of a request, creating it if it is unknown or has expired.
func (m *Manager) client(r Request) *Client {
	m.refresh(r.Image)
	e, ok := m.clients[r.ID]
	if ok && r.Received.After(e.Value.(*Client).expires) {
		m.remove(r.ID)
		ok = false
	}
	if !ok {
		if len(m.clients) >= maxClients {
			m.remove(m.lru.Front().Value.(*Client).id)
		}
		e = m.lru.PushBack(m.subscribe(r))
		m.clients[r.ID] = e
		r.Registered()
	}
	m.lru.MoveToBack(e)
	c := e.Value.(*Client)
	c.expires = r.Received.Add(c.Expiry())
	return c
}

// Expiry returns how long a client may be idle before it is dropped. A terminating client gets the minimum, because it
// will not return.
func (c *Client) Expiry() time.Duration {
	if c.terminating {
		return minClientExpiry
	}
	return max(minClientExpiry, 3*c.Interval)
}

func (m *Manager) remove(id InstanceID) {
	if e, ok := m.clients[id]; ok {
		m.lru.Remove(e)
		delete(m.clients, id)
	}
}

// Remove drops a client whose connection has closed.
func (m *Manager) Remove(id InstanceID) {
	if id != (InstanceID{}) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.remove(id)
	}
}

// Subscription returns a client with its subscription. A client may request it once per interval, and after a push that was rejected
// for an outdated subscription or an unsupported codec.
func (m *Manager) Subscription(r Request) (Client, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.client(r)
	last := c.lastGet
	if c.lastPush.After(last) {
		last = c.lastPush
	}
	switch {
	case r.Received.Sub(last) >= c.Interval:
		c.lastGet = r.Received
	case c.lastError != kafkaproto.ErrUnknownSubscriptionID && c.lastError != kafkaproto.ErrUnsupportedCompressionType:
		return *c, kafkaproto.ErrThrottlingQuotaExceeded
	}
	c.lastError = nil
	return *c, nil
}

// Push describes a PushTelemetry request.
type Push struct {
	SubscriptionID int32
	Terminating    bool // this is the client's last push
	Codec          kafkaproto.Codec
	TooLarge       bool
}

// Push returns the client, and an error if its push is rejected.
func (m *Manager) Push(r Request, p Push) (Client, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.client(r)
	c.lastError = c.checkPush(r.Received, p)
	c.terminating = p.Terminating
	return *c, c.lastError
}

// checkPush returns nil if a client may push now. It may push once after requesting its subscription, then once per
// interval, and once more when it terminates.
func (c *Client) checkPush(now time.Time, p Push) error {
	if c.terminating {
		return kafkaproto.ErrInvalidRequest
	}
	if c.lastGet.After(c.lastPush) || now.Sub(c.lastPush) >= c.Interval {
		c.lastPush = now
	} else if !p.Terminating {
		return kafkaproto.ErrThrottlingQuotaExceeded
	}
	switch {
	case p.SubscriptionID != c.SubscriptionID:
		return kafkaproto.ErrUnknownSubscriptionID
	case !p.Codec.Valid():
		return kafkaproto.ErrUnsupportedCompressionType
	case p.TooLarge:
		return kafkaproto.ErrTelemetryTooLarge
	}
	return nil
}

// MarkInvalid records that a client's last push could not be decoded.
func (m *Manager) MarkInvalid(id InstanceID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e, ok := m.clients[id]; ok {
		e.Value.(*Client).lastError = kafkaproto.ErrInvalidRecord
	}
}
