package cli

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/kafkaproto"
)

// LinkRequest is what `streambus link` asks of a broker. Links are StreamBus's own: the request is JSON in a tagged field of DescribeCluster.
// It has passwords and keys, and must not be printed.
type LinkRequest struct {
	Op     string `json:"op"` // the name of the command
	Name   string `json:"name,omitempty"`
	DryRun bool   `json:"dry_run,omitempty"`
	// Force has create and users replace what is there, promote continue although the source answers, and delete remove the mirrors.
	Force bool `json:"force,omitempty"`

	Settings LinkSettings `json:"settings,omitzero"`
	Source   *LinkAccess  `json:"source,omitempty"`
	Back     *LinkAccess  `json:"back,omitempty"` // how the source reaches this cluster

	Partitions bool  `json:"partitions,omitempty"` // describe tells of each partition
	MaxLag     int64 `json:"max_lag,omitempty"`    // of switch, in records
	HoldMillis int64 `json:"hold_ms,omitempty"`    // of switch: how long clients may wait

	Users []LinkUser `json:"users,omitempty"`
}

// LinkUser is what a broker keeps of a password for SCRAM (RFC 5802).
type LinkUser struct {
	Name       string `json:"name"`
	Mechanism  int8   `json:"mechanism"`
	Iterations int32  `json:"iterations"`
	Salt       []byte `json:"salt"`
	StoredKey  []byte `json:"stored_key"`
	ServerKey  []byte `json:"server_key"`
}

// LinkSettings say what a link copies. Filters are regular expressions for whole names; empty ones select all, and exclude none.
type LinkSettings struct {
	From          []string `json:"from"` // LinkAccess.Bootstrap, for describe
	Topics        string   `json:"topics,omitempty"`
	ExcludeTopics string   `json:"exclude_topics,omitempty"`
	Groups        string   `json:"groups,omitempty"`
	ExcludeGroups string   `json:"exclude_groups,omitempty"`
	Rename        string   `json:"rename,omitempty"`    // put before the names of topics
	Skip          []string `json:"skip,omitempty"`      // of LinkParts
	Bandwidth     int64    `json:"bandwidth,omitempty"` // bytes per second and broker; 0: no limit
	Replicas      int16    `json:"replicas,omitempty"`  // 0: as many as at the source, or as there are brokers
	Readable      bool     `json:"readable,omitempty"`
}

// LinkParts are what a link copies beside topics.
var LinkParts = []string{"acls", "groups", "group-configs", "quotas"}

// LinkAccess is how brokers reach another cluster. It has the contents of files, because they are on the machine of the command line.
type LinkAccess struct {
	Bootstrap  []string `json:"bootstrap"`
	TLS        bool     `json:"tls,omitempty"`
	CA         []byte   `json:"ca,omitempty"`
	Cert       []byte   `json:"cert,omitempty"`
	Key        []byte   `json:"key,omitempty"`
	ServerName string   `json:"server_name,omitempty"`
	Insecure   bool     `json:"insecure,omitempty"`
	Mechanism  string   `json:"mechanism,omitempty"`
	User       string   `json:"user,omitempty"`
	Token      bool     `json:"token,omitempty"`
	Password   string   `json:"password,omitempty"`

	Kerberos *LinkKerberos `json:"kerberos,omitempty"`
}

// LinkAccess reads the files that the target names.
func (t Target) LinkAccess() (*LinkAccess, error) {
	a := &LinkAccess{
		TLS: t.TLS.wanted(), ServerName: t.TLS.ServerName, Insecure: t.TLS.Insecure, Mechanism: t.SASL.Mechanism, User: t.SASL.User, Token: t.SASL.Token,
	}
	_, err := t.securityOptions()
	if err == nil {
		a.Bootstrap, err = t.Addresses()
	}
	if err == nil && t.SASL != (SASL{}) {
		err = a.readCredentials(t.SASL)
	}
	for to, file := range map[*[]byte]string{&a.CA: t.TLS.CA, &a.Cert: t.TLS.Cert, &a.Key: t.TLS.Key} {
		if err == nil && file != "" {
			*to, err = ReadTextFile(file)
		}
	}
	return a, err
}

// Options returns those of a link's client. It reads no file.
func (a *LinkAccess) Options() ([]kgo.Opt, error) {
	t := Target{Bootstrap: a.Bootstrap}
	seeds, err := t.Addresses()
	if err != nil {
		return nil, err
	}
	opts := []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.ClientID(kafkaproto.LinkClient), kgo.DialTimeout(dialTimeout)}
	login, err := a.login()
	if login != nil {
		opts = append(opts, kgo.SASL(login))
	}
	if err != nil || !a.TLS {
		return opts, err
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: a.ServerName, InsecureSkipVerify: a.Insecure}
	if a.CA != nil {
		if c.RootCAs = x509.NewCertPool(); !c.RootCAs.AppendCertsFromPEM(a.CA) {
			return nil, errors.New("tls ca: no PEM certificate")
		}
	}
	if a.Cert != nil {
		c.Certificates = make([]tls.Certificate, 1)
		c.Certificates[0], err = tls.X509KeyPair(a.Cert, a.Key)
	}
	return append(opts, kgo.DialTLSConfig(c)), err
}

// ErrNoLinks is the response of a broker that does not know requests about links.
var ErrNoLinks = errors.New("this cluster does not support links: it is Apache Kafka, or an older release of StreamBus")

// CallLink sends a request about links, and reads the response into a value.
func CallLink(ctx context.Context, to kmsg.Requestor, request, answer any) error {
	body, err := json.Marshal(request)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrDescribeClusterRequest()
	req.UnknownTags.Set(kafkaproto.TagLink, body)
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return err
	}
	if err := kafkaError(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	body, ok := kafkaproto.Tagged(&resp.UnknownTags, kafkaproto.TagLink)
	if !ok {
		return ErrNoLinks
	}
	return json.Unmarshal(body, answer)
}

// AskLink sends a request to the first bootstrap address that answers, once. It uses no broker that the metadata names: those of a standby may
// belong to the other cluster.
func AskLink(ctx context.Context, t Target, r LinkRequest) (*LinkAnswer, error) {
	client, err := t.connect(ctx, kgo.RequestTimeoutOverhead(max(t.timeout(), minOverhead)))
	if err != nil {
		return nil, err
	}
	defer client.Close()
	answer := &LinkAnswer{}
	for _, seed := range client.SeedBrokers() {
		if _, err = kmsg.NewPtrDescribeClusterRequest().RequestWith(ctx, seed); err == nil {
			err = CallLink(ctx, seed, r, answer)
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("link %s: %w", r.Op, err)
	}
	return answer, nil
}
