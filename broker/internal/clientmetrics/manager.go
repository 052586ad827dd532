// Package clientmetrics decides which metrics clients push, and how often (KIP-714). A client gets the union of the subscriptions that
// match it. The rules are those of Kafka's ClientMetricsManager, so clients see the same errors.
package clientmetrics

import (
	"container/list"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/config"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/kafkaproto"
)

// InstanceID is the id that a client keeps as long as its process runs, on whatever connection (KIP-714).
type InstanceID [16]byte

// Valid reports whether a client may use the id. Zero means none, and Kafka reserves one.
func (i InstanceID) Valid() bool { return i != InstanceID{} && i != InstanceID{15: 1} }

// NewInstanceID makes an id: a random UUID (RFC 4122, version 4) whose text does not begin with a dash.
func NewInstanceID(rand env.Rand) InstanceID {
	var i InstanceID
	rand.Read(i[:])
	i[0], i[6], i[8] = i[0]&0x7f, i[6]&0x0f|0x40, i[8]&0x3f|0x80
	return i
}

// String is the id as Kafka prints it.
func (i InstanceID) String() string { return base64.RawURLEncoding.EncodeToString(i[:]) }

const (
	// maxClients is how many clients are remembered. Beyond it, that which was silent longest is forgotten.
	maxClients = 16384
	// defaultPushInterval is for clients without a subscription. It is the longest for all others, as in Kafka.
	defaultPushInterval = 5 * time.Minute
	// minClientExpiry is how long a client is remembered at least after its last request.
	minClientExpiry = time.Minute
)

// Manager tracks clients and their subscriptions. It is safe for concurrent use.
type Manager struct {
	mu            sync.Mutex
	image         *controller.Image // the metadata that subscriptions were read from
	configured    map[string]map[string]string
	subscriptions []config.ClientMetrics
	clients       map[InstanceID]*list.Element // of *Client
	used          *list.List                   // the client that was silent longest is first
}

// Client is a client and its subscription. Every Java client has one, also where nobody has subscribed to anything: so it is small.
type Client struct {
	id       InstanceID
	Metrics  []string
	Interval time.Duration
	// SubscriptionID changes with metrics and interval. A client that pushes under an old one has to ask for the new one first.
	SubscriptionID int32

	lastGet, lastPush time.Time
	expires           time.Time
	terminating       bool
	lastError         error // of the last push; nil if it was taken, or if the client has asked for its subscription since
}

// Request is what the manager needs of a client's request.
type Request struct {
	ID       InstanceID
	Received time.Time
	Image    *controller.Image // has the subscriptions
	// Attribute returns the client's value for a selector of a subscription, such as config.MatchClientID.
	Attribute func(name string) (string, bool)
	// Registered is called if the manager did not know the client.
	Registered func()
}

// NewManager returns a manager without clients.
func NewManager() *Manager {
	return &Manager{clients: map[InstanceID]*list.Element{}, used: list.New()}
}

// follow reads the subscriptions again if they have changed. All clients are forgotten then, so that each may ask for its new subscription at
// once.
func (m *Manager) follow(image *controller.Image) {
	if image == m.image {
		return
	}
	m.image = image
	configured := map[string]map[string]string{}
	for name := range image.ConfigNames(controller.ClientMetricsConfig) {
		configured[name] = image.Config(controller.ClientMetricsConfig, name)
	}
	if maps.EqualFunc(configured, m.configured, maps.Equal) {
		return
	}
	m.configured, m.subscriptions = configured, nil
	clear(m.clients)
	m.used.Init()
	for _, name := range slices.Sorted(maps.Keys(configured)) {
		// The controller has checked it. What it can't have checked is a property of a later release.
		if s, err := config.ParseClientMetrics(configured[name]); err == nil {
			m.subscriptions = append(m.subscriptions, s)
		}
	}
}

// subscribe makes a client with the subscription that it gets.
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

// client finds a client or, if it is new here, makes it.
func (m *Manager) client(r Request) *Client {
	m.follow(r.Image)
	e, ok := m.clients[r.ID]
	if ok && r.Received.After(e.Value.(*Client).expires) {
		m.remove(r.ID)
		ok = false
	}
	if !ok {
		if len(m.clients) >= maxClients {
			m.remove(m.used.Front().Value.(*Client).id)
		}
		e = m.used.PushBack(m.subscribe(r))
		m.clients[r.ID] = e
		r.Registered()
	}
	m.used.MoveToBack(e)
	c := e.Value.(*Client)
	c.expires = r.Received.Add(c.Expiry())
	return c
}

// Expiry is how long a client may be silent before it is forgotten. One that has ended will not come back.
func (c *Client) Expiry() time.Duration {
	if c.terminating {
		return minClientExpiry
	}
	return max(minClientExpiry, 3*c.Interval)
}

func (m *Manager) remove(id InstanceID) {
	if e, ok := m.clients[id]; ok {
		m.used.Remove(e)
		delete(m.clients, id)
	}
}

// Remove forgets a client whose connection has closed.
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
	Terminating    bool // it is the client's last
	Codec          kafkaproto.Codec
	TooLarge       bool
}

// Push returns the client, and an error if its push is rejected.
func (m *Manager) Push(r Request, p Push) (Client, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.client(r)
	c.lastError = c.mayPush(r.Received, p)
	c.terminating = p.Terminating
	return *c, c.lastError
}

// mayPush returns nil if a client may push now: once after it has asked for its subscription, then once in an interval, and once more when
// it ends.
func (c *Client) mayPush(now time.Time, p Push) error {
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

// MarkInvalid notes that what a client pushed can't be read.
func (m *Manager) MarkInvalid(id InstanceID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e, ok := m.clients[id]; ok {
		e.Value.(*Client).lastError = kafkaproto.ErrInvalidRecord
	}
}
