package resources

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const sessionLifetime = time.Minute

// cluster provides the session that all reconciliations share.
type cluster struct {
	client         *kgo.Client
	connectTimeout time.Duration
	requestTimeout time.Duration
	// backoff is how long a failed connection is remembered, so that thousands of resources do not each wait for a timeout.
	backoff time.Duration

	mu      sync.Mutex
	session *session // the last one that was opened
	err     error
	expires time.Time // of the session, or of err
}

// session sends all requests to one broker. A broker responds to a change after it has applied it, so a later read sees the change. Another
// broker could still return the previous ACLs, and a revocation would then be skipped.
type session struct {
	broker    *kgo.Broker
	timeout   time.Duration // of a request
	nodeID    int32
	clusterID string
	config    map[string]string // of the broker
}

// do runs an idempotent function, and repeats it once with a new session if the broker does not respond.
func (c *cluster) do(ctx context.Context, f func(*session) error) error {
	var err error
	for range 2 {
		var s *session
		if s, err = c.open(ctx); err != nil {
			return err
		}
		err = f(s)
		if !hasReason(err, reasonClusterUnavailable) {
			return err
		}
		c.mu.Lock()
		if c.session == s {
			c.session = nil
		}
		c.mu.Unlock()
	}
	return err
}

func (c *cluster) open(ctx context.Context) (*session, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.expires) && (c.session != nil || c.err != nil) {
		return c.session, c.err
	}
	c.session, c.err = c.connect(ctx, c.session)
	c.expires = time.Now().Add(sessionLifetime)
	if c.err != nil {
		c.err = notReady(reasonClusterUnavailable, "Cannot connect to the cluster: %v", c.err)
		c.expires = time.Now().Add(c.backoff)
	}
	return c.session, c.err
}

// connect prefers the broker of the previous session.
func (c *cluster) connect(ctx context.Context, previous *session) (*session, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	limited, cancel := context.WithTimeout(ctx, c.connectTimeout)
	defer cancel()
	metadata, err := req.RequestWith(limited, c.client)
	if err != nil {
		return nil, err
	}
	if metadata.ClusterID == nil {
		return nil, errors.New("the cluster has no ID")
	}
	brokers := metadata.Brokers
	rand.Shuffle(len(brokers), func(i, j int) { brokers[i], brokers[j] = brokers[j], brokers[i] })
	if i := slices.IndexFunc(brokers, func(b kmsg.MetadataResponseBroker) bool { return previous != nil && b.NodeID == previous.nodeID }); i > 0 {
		brokers[0], brokers[i] = brokers[i], brokers[0]
	}
	err = errors.New("the cluster has no brokers")
	for _, b := range brokers {
		s := &session{broker: c.client.Broker(int(b.NodeID)), timeout: c.requestTimeout, nodeID: b.NodeID, clusterID: *metadata.ClusterID}
		limited, cancel := context.WithTimeout(ctx, c.connectTimeout)
		s.config, err = s.describeConfigs(limited, brokerConfigs, strconv.Itoa(int(b.NodeID)))
		cancel()
		if err == nil {
			return s, nil
		}
	}
	return nil, err
}

// Request implements kmsg.Requestor.
func (s *session) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	resp, err := s.broker.Request(ctx, req)
	if err != nil {
		return nil, notReady(reasonClusterUnavailable, "%s to broker %d failed: %v", kmsg.NameForKey(req.Key()), s.nodeID, err)
	}
	return resp, nil
}

func (s *session) ping(ctx context.Context) error {
	_, err := s.clusterConfig(ctx, clientCAConfig)
	return err
}

// enabled reports whether a broker property, or its override for any listener, lists one of the values.
func (s *session) enabled(property string, values ...string) bool {
	for name, list := range s.config {
		if name != property && !strings.HasSuffix(name, "."+property) {
			continue
		}
		for element := range strings.SplitSeq(list, ",") {
			if slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, strings.TrimSpace(element)) }) {
				return true
			}
		}
	}
	return false
}

func (s *session) authorizes() bool { return s.config["authorizer.class.name"] != "" }

// kafkaError converts the error of a response. It returns nil for the code 0.
func kafkaError(action string, code int16, message *string) error {
	if code == 0 {
		return nil
	}
	err := kerr.TypedErrorForCode(code)
	detail := err.Description
	if message != nil && *message != "" {
		detail = *message
	}
	reason := reasonKafkaError
	if err.Retriable {
		reason = reasonClusterUnavailable
	}
	return &conditionError{reason, fmt.Sprintf("Cannot %s: %s: %s", action, err.Message, detail)}
}
