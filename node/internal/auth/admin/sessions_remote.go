package admin

// Nodes query each other's sessions over the cluster listener:
//
//	GET    /sessions/ID   200 and a sessionInfo, 404, or 503 while its directory or issuer is unavailable
//	DELETE /sessions/ID   204
//

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"time"

	"github.com/streambus/streambus/security"
)

const (
	nodeTimeout = 5 * time.Second
	// renewalTimeout is below nodeTimeout, after which the other node would take the session for ended.
	renewalTimeout = nodeTimeout - 500*time.Millisecond
	// maxNodeConnections bounds the load that made-up cookies can put on another node.
	maxNodeConnections = 4
	maxInfoBytes       = 1 << 20
)

type sessionInfo struct {
	Principal string          `json:"principal"`
	Mechanism string          `json:"mechanism"`
	Expires   time.Time       `json:"expires"`
	Groups    security.Groups `json:"groups,omitzero"`
}

// ServeHTTP serves the queries of other nodes. Sessions of PLAIN users are not shared, because those users are configured per node.
// Their catalog tokens are, since every broker serves the same catalog.
func (s *Sessions) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id := sessionID(path.Base(r.URL.Path))
	if r.Method == http.MethodDelete {
		s.remove(id)
		w.WriteHeader(http.StatusNoContent)
		return
	}
	found, err := s.lookUpInTime(id)
	if errors.Is(err, security.ErrProviderUnavailable) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	if err != nil || found.mechanism == security.PlainMechanism && !id.isCatalogToken() {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	_ = json.NewEncoder(w).Encode(sessionInfo{found.login.Principal.String(), found.mechanism, found.login.Expires, found.login.Groups})
}

// lookUpInTime is lookUpLocal within renewalTimeout. A directory or issuer that hangs may take longer to fail.
func (s *Sessions) lookUpInTime(id sessionID) (verifiedLogin, error) {
	var found verifiedLogin
	done := make(chan error, 1)
	go func() {
		var err error
		found, err = s.lookUpLocal(id)
		done <- err
	}()
	select {
	case err := <-done:
		return found, err
	case <-time.After(renewalTimeout):
		return verifiedLogin{}, security.ErrProviderUnavailable
	}
}

// Close closes the connections to other nodes.
func (s *Sessions) Close() { s.nodes.CloseIdleConnections() }

func newNodeClient(dial func(node int32) (net.Conn, error)) *http.Client {
	return &http.Client{Timeout: nodeTimeout, Transport: &http.Transport{
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			var node int32
			if _, err := fmt.Sscanf(address, "node-%d:", &node); err != nil {
				return nil, err
			}
			return dial(node)
		},
		MaxConnsPerHost: maxNodeConnections, MaxIdleConnsPerHost: maxNodeConnections, IdleConnTimeout: 30 * time.Second,
	}}
}

// remoteSession is a session of another node. It is invalid while that node is unreachable.
type remoteSession struct {
	client *http.Client
	node   int32
	id     sessionID
	groups security.Groups // the groups at the start of the request; see sessionUse
}

func (s *remoteSession) send(ctx context.Context, method string) (status int, body []byte, err error) {
	request, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://node-%d/sessions/%s", s.node, s.id), http.NoBody)
	if err != nil {
		return 0, nil, err
	}
	response, err := s.client.Do(request)
	if err != nil { // err is dropped: it has internal addresses, and the client may be unauthenticated
		return 0, nil, fmt.Errorf("node %d, which holds the session, is unreachable", s.node)
	}
	defer response.Body.Close()
	body, err = io.ReadAll(io.LimitReader(response.Body, maxInfoBytes))
	return response.StatusCode, body, err
}

func (s *remoteSession) lookUp(ctx context.Context) (verifiedLogin, error) {
	status, body, err := s.send(ctx, http.MethodGet)
	if err != nil {
		return verifiedLogin{}, err
	}
	if status == http.StatusServiceUnavailable {
		return verifiedLogin{}, fmt.Errorf("%w: reported by node %d", security.ErrProviderUnavailable, s.node)
	}
	if status != http.StatusOK {
		return verifiedLogin{}, security.ErrCredentialRevoked
	}
	var info sessionInfo
	if err := json.Unmarshal(body, &info); err != nil {
		return verifiedLogin{}, err
	}
	principal, err := security.ParsePrincipal(info.Principal)
	use := &remoteSession{s.client, s.node, s.id, info.Groups}
	return verifiedLogin{&security.Login{Principal: principal, Groups: info.Groups, Expires: info.Expires, Credential: use}, info.Mechanism}, err
}

func (s *remoteSession) end(ctx context.Context) error {
	_, _, err := s.send(context.WithoutCancel(ctx), http.MethodDelete) // must complete even if the browser is closed right after the logout
	return err
}

// Check implements security.Credential. It may block for nodeTimeout.
func (s *remoteSession) Check(time.Time) error {
	current, err := s.lookUp(context.Background())
	if err == nil && current.login.Groups != s.groups {
		return security.ErrCredentialRevoked
	}
	return err
}
