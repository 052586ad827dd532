package operations

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/security/jwt"
)

// rejectionGrace is how long a broker may reject a running command's credential, because a new one takes a moment to reach all brokers.
const rejectionGrace = 2 * time.Second

// loginWatch ends a running command whose credential is no longer valid. kgo would reconnect forever without reporting an error.
type loginWatch struct {
	sasl   SASL
	cancel context.CancelFunc

	mu            sync.Mutex
	rejectedSince map[int32]time.Time // by broker
	explain       func() error        // the last rejection; nil if there was none
	err           error
}

// watchLogin returns a target, and a context that ends when the target's login does. finish must be called with the command's error,
// and returns the reason for that end in its place.
func watchLogin(ctx context.Context, t Target) (_ context.Context, _ Target, finish func(error) error) {
	if t.Client != nil || t.SASL == (SASL{}) {
		return ctx, t, func(err error) error { return err }
	}
	ctx, cancel := context.WithCancel(ctx)
	w := &loginWatch{sasl: t.SASL, cancel: cancel, rejectedSince: map[int32]time.Time{}}
	t.Options = append(slices.Clip(t.Options), kgo.WithHooks(w))
	return ctx, t, func(err error) error {
		cancel()
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.err != nil {
			return w.err
		}
		if w.explain != nil && errors.Is(err, kerr.SaslAuthenticationFailed) { // a failed metadata refresh ends a consumer before the watch does
			return w.explain()
		}
		return err
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (w *loginWatch) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, ended := errors.AsType[LoginEndedError](err)
	since, rejectedBefore := w.rejectedSince[broker.NodeID]
	rejected := errors.Is(err, kerr.SaslAuthenticationFailed)
	if rejected {
		w.explain = func() error { return w.sasl.rejection(net.JoinHostPort(broker.Host, fmt.Sprint(broker.Port)), err) }
	}
	switch {
	case w.err != nil:
	case err == nil:
		delete(w.rejectedSince, broker.NodeID)
	case ended:
		w.err = err
	case !rejected:
	case !rejectedBefore:
		w.rejectedSince[broker.NodeID] = time.Now()
	case time.Since(since) >= rejectionGrace:
		w.err = w.explain()
	}
	if w.err != nil {
		w.cancel()
	}
}

func (s SASL) usesBearerToken() bool { return strings.EqualFold(s.Mechanism, oauthMechanism) }

// rejection explains SASL_AUTHENTICATION_FAILED. A broker gives no reason for most invalid tokens, so it shows the claims that decide.
func (s SASL) rejection(address string, err error) error {
	if !s.usesBearerToken() {
		return fmt.Errorf("the broker at %s rejected the credentials: %w", address, err)
	}
	_, response, _ := strings.Cut(err.Error(), kerr.SaslAuthenticationFailed.Error()+": ")
	if response != "" {
		err = &brokerError{kerr.SaslAuthenticationFailed, response}
	}
	token, _ := s.ReadPassword()
	details := "it is not a JWT"
	if claims := jwt.Unverified(token); claims != nil {
		details = fmt.Sprintf("it has issuer %.200q, audience %.200q and subject %.200q", claims.Issuer(), strings.Join(claims.Values("aud"), ","), strings.Join(claims.Values("sub"), ","))
		if expires, ok := claims["exp"].(float64); ok && time.Now().Unix() >= int64(expires) {
			details = "it expired at " + time.Unix(int64(expires), 0).UTC().Format(time.RFC3339)
		}
	}
	remedy := "the broker's log has the reason"
	if s.usesOIDC() {
		remedy += "; for a new token, run streambus login --profile " + s.OIDC.Profile()
	}
	return fmt.Errorf("the broker at %s rejected the token (%w): %s; %s", address, err, details, remedy)
}
