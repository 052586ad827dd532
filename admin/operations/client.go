package operations

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/network/clientconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// DefaultBootstrap is the address that commands use if none is given.
const DefaultBootstrap = "127.0.0.1:9092"

// Target is the cluster a command works on.
type Target struct {
	Bootstrap []string      // host:port; at least one; a bare host means port 9092; see Addresses for prefixes
	ClientID  string        // what the broker logs; "streambus" if empty
	Timeout   time.Duration // of one administrative request, and of finding the first broker; 30 s if 0
	TLS       TLS
	SASL      SASL

	TLSForHost TLSForHost // takes the place of TLS if it is not nil

	// Options are applied last to every client, so they override a command's defaults.
	Options []kgo.Opt
	// Controllers indicates that Bootstrap has controller listeners (KIP-919). They serve no Metadata requests, so only the functions for
	// ACLs and for the configs of named resources work. Other requests must be sent to the SeedBrokers of the client from Connect.
	Controllers bool

	// Client, if it is not nil, sends all requests, and stays open. Of the other fields only Timeout has an effect then. Functions that
	// need a dedicated client, such as consumers, create one, with the options of this one and Options.
	Client *kgo.Client
	// Topics, if it is not nil, returns all topics without a request, or nil if it doesn't know them. A cluster may have so many that their
	// metadata would dominate the duration of a call.
	Topics func(context.Context) Topics

	diagnosis *Diagnosis // may be nil; see Diagnosis.Watch
}

// Connect makes a client for requests that this package has no function for. The caller closes it. See connect.
func (t Target) Connect(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	return t.connect(ctx, opts...)
}

func (t Target) timeout() time.Duration {
	if t.Timeout <= 0 {
		return 30 * time.Second
	}
	return t.Timeout
}

// Bounds of the time that kgo waits for a response, in addition to the request's own timeout. The maximum is kgo's default.
const (
	minOverhead = 100 * time.Millisecond
	maxOverhead = 10 * time.Second
)

// connect makes a client and checks that one broker responds. Without this check kgo would retry a wrong address for a long time.
func (t Target) connect(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	if t.Client != nil {
		return kgo.NewClient(slices.Concat(t.Client.Opts(), opts, t.Options)...)
	}
	seeds, err := t.Addresses()
	if err != nil {
		return nil, err
	}
	id := t.ClientID
	if id == "" {
		id = kafkaproto.CommandLineClient
	}
	base := []kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.ClientID(id),
		kgo.DialTimeout(clientconfig.DialTimeout),
		// The limit for a broker that accepts the connection and never responds. kgo keeps waiting for it after the context has ended.
		kgo.RequestTimeoutOverhead(max(minOverhead, min(maxOverhead, t.timeout()))),
	}
	secure, err := t.securityOptions()
	if err != nil {
		return nil, err
	}
	base = append(base, secure...)
	client, err := kgo.NewClient(slices.Concat(base, t.diagnosis.options(t), opts, t.Options)...)
	if err != nil {
		return nil, &UsageError{err}
	}
	ctx, cancel := context.WithTimeout(ctx, t.timeout())
	defer cancel()
	if err := t.ping(ctx, client); err != nil {
		client.Close()
		if t.SASL.usesBearerToken() && errors.Is(err, kerr.SaslAuthenticationFailed) {
			return nil, t.SASL.rejection(strings.Join(seeds, ","), err)
		}
		return nil, &bootstrapError{strings.Join(seeds, ","), t.explainSecurity(err)}
	}
	t.diagnosis.watchBrokers(client)
	return client, nil
}

func (t Target) ping(ctx context.Context, client *kgo.Client) (err error) {
	if !t.Controllers {
		return client.Ping(ctx)
	}
	for _, seed := range client.SeedBrokers() {
		if _, err = seed.Request(ctx, kmsg.NewPtrDescribeClusterRequest()); err == nil {
			break
		}
	}
	return err
}

// open returns a client for requests, and a function that releases it.
func (t Target) open(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, func(), error) {
	if t.Client != nil {
		return t.Client, func() {}, nil
	}
	client, err := t.connect(ctx, opts...)
	if err != nil {
		return nil, nil, err
	}
	return client, client.Close, nil
}

// admin is like open, but returns a kadm client.
func (t Target) admin(ctx context.Context) (*kadm.Client, func(), error) {
	admin, _, done, err := t.adminClient(ctx)
	return admin, done, err
}

// adminClient also returns the kgo client, for requests that kadm does not support completely.
func (t Target) adminClient(ctx context.Context) (*kadm.Client, *kgo.Client, func(), error) {
	client, done, err := t.open(ctx, kgo.RetryTimeout(t.timeout()))
	if err != nil {
		return nil, nil, nil, err
	}
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(t.timeout().Milliseconds()))
	return admin, client, done, nil
}

// Addresses returns the bootstrap addresses as host:port. It removes a prefix such as SASL_SSL://, which must match the target's TLS
// and SASL settings. The error is a UsageError.
func (t Target) Addresses() ([]string, error) {
	protocol := clientconfig.ProtocolOf(t.TLS.InUse() || t.TLSForHost != nil, t.SASL != SASL{})
	seeds, err := clientconfig.Addresses(t.Bootstrap, protocol)
	var mismatch *clientconfig.ProtocolError
	if errors.As(err, &mismatch) {
		return nil, Usagef("%w: make the TLS and SASL settings (--tls, --sasl-*, the profile or --command-config) match, or remove the prefix", err)
	}
	if err != nil {
		return nil, &UsageError{err}
	}
	return seeds, nil
}

// SharedOptions returns the options that Target.Client needs besides its connection settings. That client serves many concurrent requests.
func SharedOptions(timeout time.Duration) []kgo.Opt {
	// The default producer options cannot fail. Topics are auto-created only for producers, not whenever a request names them.
	producing, _ := producerOptions(NewSendOptions(""))
	return append(producing,
		kgo.ProducerLinger(0), kgo.MaxBufferedBytes(sharedBuffer),
		kgo.RequestTimeoutOverhead(maxOverhead), kgo.RetryTimeout(timeout),
		kgo.FetchMaxBytes(sharedFetch), kgo.FetchMaxPartitionBytes(sharedFetch/2), kgo.MaxConcurrentFetches(4),
	)
}

// Fresh returns a context in which a shared client bypasses its metadata cache, because another client may have just changed topics or
// leaders.
func Fresh(ctx context.Context) context.Context {
	return kadm.WithAuthorizedOps(ctx) // as a side effect, kadm bypasses its cache
}

// Limits of a shared client, in bytes: buffered unacknowledged records, and the size of one fetch.
const (
	sharedBuffer = 8 << 20
	sharedFetch  = 1 << 20
)
