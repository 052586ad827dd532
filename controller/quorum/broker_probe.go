package quorum

import (
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
)

// The limits of servesFollowers, without its round trips. The port of a dead broker refuses the connection, so they delay a failover only
// if a firewall drops the probe, or a proxy accepts it without a broker behind it.
const (
	brokerDialTimeout     = 100 * time.Millisecond
	brokerResponseTimeout = 500 * time.Millisecond
)

// servesFollowers reports whether a broker responds to ApiVersions on its inter-broker listener, as it does while a proxy in front of its
// cluster listener restarts. An accepted connection alone proves nothing, because a proxy or a dying process accepts it too.
//
// The probe uses no credential, because a dedicated controller has none for that listener. ApiVersions precedes SASL, and a TLS alert that
// demands a certificate is a response too.
func (q *Quorum) servesFollowers(b *controller.Broker) bool {
	i := slices.IndexFunc(b.Listeners, func(l controller.Listener) bool { return l.Name == q.options.InterBrokerListener })
	if i < 0 {
		return false
	}
	l := b.Listeners[i]
	roundTrip := q.RoundTrip()
	conn, err := q.options.Env.Net.Dial("tcp", net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port))), brokerDialTimeout+2*roundTrip)
	if err != nil {
		return false
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(brokerResponseTimeout + 4*roundTrip))
	if strings.HasSuffix(l.Protocol, "SSL") {
		conn = tls.Client(conn, &tls.Config{ServerName: l.Host, InsecureSkipVerify: true}) //nolint:gosec // a forged response only delays the fencing
	}
	request := kmsg.NewRequestFormatter(kmsg.FormatterClientID("controller-probe")).AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 0)
	_, _ = conn.Write(request) // the read returns the cause of a failure
	_, err = conn.Read(make([]byte, 1))
	alert, ok := errors.AsType[*net.OpError](err)
	return err == nil || (ok && alert.Op == "remote error")
}
