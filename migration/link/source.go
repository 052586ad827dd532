package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/extension"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/system/monotime"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
	"github.com/streambus/streambus/migration/link/wire"
	"github.com/streambus/streambus/security/mskiam"
)

// source is the connection to the other cluster of a link, whichever of the two accepts the writes.
type source struct {
	*Service
	settings
	opened controller.Link // the link when it was opened; its state may have changed since
	client *kgo.Client
	dial   func(ctx context.Context, address string) (net.Conn, error)
	err    error // set if the client could not be created

	seedsMu sync.Mutex
	seeds   []string // sorted; see updateSeeds

	traffic        copying.Throttle
	aclDelays      aclDelays
	holdEnd        monotime.Anchor                     // see holding
	hasCoordinator [len(coordinatorTopics)]atomic.Bool // see noteCoordinators
}

// openSource returns the source of a link. It connects on the first request.
func (s *Service) openSource(l *controller.Link) *source {
	src := &source{Service: s, opened: *l}
	src.err = src.open()
	return src
}

var errNoCredentials = errors.New("the link has no credentials, as after a restore from a backup without a key: set them with `link alter --from-profile`")

func (s *source) open() (err error) {
	if err := json.Unmarshal([]byte(s.opened.Settings), &s.LinkSettings); err != nil {
		return err
	}
	if s.settings, err = newSettings(s.LinkSettings); err != nil {
		return err
	}
	s.standby = s.opened.Standby
	var access wire.LinkAccess
	if json.Unmarshal([]byte(s.opened.Secret.Reveal()), &access) != nil {
		return errNoCredentials
	}
	access.IAMHosts = s.Config.List("link.iam.hosts")
	s.usesIAM = mskiam.Is(access.Mechanism)
	opts, err := access.Options()
	if err != nil {
		return err
	}
	if memory, ok := s.Env.Net.(*env.MemNet); ok { // on the real network, the client's own dialer also handles TLS
		opts = append(opts, kgo.Dialer(func(ctx context.Context, _, address string) (net.Conn, error) {
			return env.DialTCP(ctx, memory, address, 0)
		}))
	}
	s.user = cmp.Or(access.User, "NAME")
	s.client, err = kgo.NewClient(append(opts, kgo.RequestRetries(3), kgo.DisableClientMetrics(),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }))...)
	if err == nil {
		s.dial = dialer(s.client, &access, s.Env.Clock)
	}
	return err
}

func (s *source) close() {
	if s.client != nil {
		s.client.Close()
	}
}

func (s *source) isFor(l *controller.Link) bool {
	return withoutProgress(l.Settings) == withoutProgress(s.opened.Settings) && l.Secret.Equal(s.opened.Secret) && l.Peer == s.opened.Peer &&
		modeOf(l) == modeOf(&s.opened)
}

// Request implements kmsg.Requestor for any broker of the source.
func (s *source) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if s.err != nil {
		return nil, s.err
	}
	resp, err := s.client.Request(ctx, req)
	if err != nil {
		err = fmt.Errorf("no response from %s: %w", strings.Join(s.From, ","), err)
	}
	return resp, err
}

// await starts an operation that calls back once, and waits for its result or the end of ctx.
func await[A any](ctx context.Context, start func(done func(any, error))) (none A, _ error) {
	var value A
	ended := make(chan error, 1)
	start(func(v any, err error) {
		value, _ = v.(A)
		ended <- err
	})
	select {
	case err := <-ended:
		return value, err
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// metadata requests the metadata of topics by their names at the source, or of all topics if names is nil. It also
// checks the cluster ID.
func (s *source) metadata(ctx context.Context, names []string) (*kmsg.MetadataResponse, error) {
	req := kmsg.NewPtrMetadataRequest()
	if req.IncludeTopicAuthorizedOperations = names == nil; names != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	}
	for i := range names {
		req.Topics[i].Topic = &names[i]
	}
	resp, err := req.RequestWith(ctx, s.anyBroker())
	if err != nil {
		s.updateSeeds(nil)
		return nil, err
	}
	err = s.checkCluster(textOf(resp.ClusterID))
	if err != nil {
		s.updateSeeds(nil)
		return resp, err
	}
	s.updateSeeds(resp.Brokers)
	return resp, nil
}

// updateSeeds makes the source's running brokers the seeds of a switched link, or without any, the configured addresses. The client sends every
// few requests to a seed, so one that hangs would delay the copy of offsets long after the source has fenced it.
func (s *source) updateSeeds(brokers []kmsg.MetadataResponseBroker) {
	if s.client == nil || s.Quorum.Image().SwitchedLink() == nil {
		return
	}
	var seeds []string
	for _, b := range brokers {
		seeds = append(seeds, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}
	if len(seeds) == 0 {
		seeds = slices.Clone(s.From)
	}
	slices.Sort(seeds)
	s.seedsMu.Lock()
	defer s.seedsMu.Unlock()
	if s.seeds == nil {
		s.seeds = slices.Sorted(slices.Values(s.From))
	}
	if !slices.Equal(seeds, s.seeds) && s.client.UpdateSeedBrokers(seeds...) == nil {
		s.seeds = seeds
	}
}

// maxVersions returns the highest version of each API that the source supports.
func maxVersions(ctx context.Context, client kmsg.Requestor) (map[kmsg.Key]int16, error) {
	resp, err := (&kmsg.ApiVersionsRequest{ClientSoftwareName: "streambus", ClientSoftwareVersion: "link", NodeID: -1}).RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode != 0 {
		return nil, kafkaproto.ErrorForCode(resp.ErrorCode)
	}
	versions := map[kmsg.Key]int16{}
	for _, k := range resp.ApiKeys {
		versions[kmsg.Key(k.ApiKey)] = k.MaxVersion
	}
	return versions, nil
}

// checkCluster returns an error if a different cluster responds at the source's address.
func (s *source) checkCluster(id string) error {
	if want := s.opened.Peer; want != "" && id != want {
		return copying.Stopped(fmt.Errorf("the cluster at %s has the id %s, and the link is for %s", strings.Join(s.From, ","), id, want))
	}
	return nil
}

// denied returns an error that names the ACL that the link's user lacks. resource is in the syntax of `kafka-acls`.
func (s *settings) denied(operation, resource string) error {
	if s.usesIAM {
		return copying.Stopped(fmt.Errorf("a permission is missing at %s: the IAM policy of the link's identity must allow the equivalent of the ACL --operation %s %s",
			strings.Join(s.From, ","), operation, resource))

	}
	return copying.Stopped(fmt.Errorf("a permission is missing at %s: kafka-acls --add --allow-principal User:%s --operation %s %s",
		strings.Join(s.From, ","), s.user, operation, resource))

}

// sourceError converts an error code in the source's response. It returns nil for 0, and names the missing ACL for an
// authorization failure.
func (s *settings) sourceError(code int16, operation, resource string) error {
	switch err := kafkaproto.ErrorForCode(code); err {
	case nil:
		return nil
	case kafkaproto.ErrTopicAuthorizationFailed, kafkaproto.ErrGroupAuthorizationFailed, kafkaproto.ErrClusterAuthorizationFailed:
		return s.denied(operation, resource)
	default:
		return fmt.Errorf("the source returned %w", err)
	}
}

// callPeer sends a request about this link to the other cluster.
func (s *source) callPeer(ctx context.Context, op string, r request, resp any) error {
	r.Op, r.Name, r.Caller = op, s.opened.Name, s.Quorum.Image().ClusterID()
	err := extension.Link.Do(ctx, s, r, resp)
	switch kind, text := extension.BrokerError(err); {
	case kind == nil:
		return err
	case kind.Code != kafkaproto.ErrClusterAuthorizationFailed.Num:
		return fmt.Errorf("the other cluster returned: %s", text)
	case op == opPeer:
		return s.denied("Describe", "--cluster")
	}
	return s.denied("Alter", "--cluster")
}

// forwardTimeout limits how long a client of a standby waits for the other cluster.
const forwardTimeout = time.Second

var errBothStandby = errors.New("both clusters are standbys")

// AskSource implements broker.Links. It forwards a client's request from a standby to the source.
func (s *Service) AskSource(ctx context.Context, name string, req kmsg.Request) (resp kmsg.Response, err error) {
	// Cancelling a request would close the connection that others share, so the request continues if its client
	// disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), forwardTimeout)
	defer cancel()
	_, r, err := s.find(ctx, name)
	if m, ok := req.(*kmsg.MetadataRequest); ok && err == nil && m.AllowAutoTopicCreation {
		_, err = s.upstream.awaitVersions(ctx)
	}
	for err == nil {
		resp, err = r.Request(ctx, req)
		r.noteCoordinators(req, resp)
		m, ok := resp.(*kmsg.MetadataResponse)
		if err != nil || !ok {
			break
		}
		if _, standby := kafkaproto.Tagged(&m.UnknownTags, kafkaproto.TagStandby); !standby {
			return m, r.checkCluster(textOf(m.ClusterID))
		}
		// During a switchover, both clusters are briefly standbys.
		if s.Quorum.Image().Standby() == nil || !env.Sleep(ctx, s.Env.Clock, 10*time.Millisecond) {
			err = errBothStandby
		}
	}
	return resp, err
}

func textOf(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
