// Package rest is a client of an Iceberg REST catalog, limited to loading, creating, renaming and committing to tables.
// Package table drives it. It never repeats a request that may have been applied. Start with tables.go; oauth.go and sigv4.go
// authenticate the requests.
package rest

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/streambus/streambus/internal/concurrency/fifolock"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/text/textfile"
)

const (
	dialTimeout      = 10 * time.Second
	requestTimeout   = time.Minute
	maxResponseBytes = 32 << 20
)

// Config has the iceberg.catalog.* properties.
type Config struct {
	URL, Warehouse, Namespace, Token, Credential, TokenURL, Scope, CAFile string
	SigV4                                                                 SigV4
}

// Client is safe for concurrent use.
type Client struct {
	config Config
	clock  env.Clock
	http   *http.Client
	signer *signer // nil without SigV4
	routes atomic.Pointer[routes]

	tokenLock fifolock.Mutex // guards token and renewAt
	token     string
	renewAt   time.Time
}

// New validates the configuration. It sends no request.
func New(e env.Env, config Config) (*Client, error) {
	config.URL = strings.TrimRight(config.URL, "/")
	switch {
	case !validURL(config.URL):
		return nil, errors.New("iceberg.catalog.url must be an http:// or https:// URL without a user, password or query")
	case config.TokenURL != "" && !validURL(config.TokenURL):
		return nil, errors.New("iceberg.catalog.token.url must be an http:// or https:// URL without a user, password or query")
	case config.TokenURL != "" && config.Credential == "":
		return nil, errors.New("iceberg.catalog.token.url requires iceberg.catalog.credential")
	case config.Token != "" && config.Credential != "":
		return nil, errors.New("set only one of iceberg.catalog.token and iceberg.catalog.credential")
	case config.Credential != "" && !strings.Contains(config.Credential, ":"):
		return nil, errors.New("iceberg.catalog.credential must have the form id:secret")
	case slices.Contains(strings.Split(config.Namespace, "."), ""):
		return nil, fmt.Errorf("iceberg.catalog.namespace %q has an empty level", config.Namespace)
	}
	signer, err := newSigner(e.Clock, config)
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		Proxy: http.ProxyFromEnvironment,
		DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
			return e.Net.Dial(network, address, dialTimeout)
		},
		TLSHandshakeTimeout: dialTimeout,
		DisableKeepAlives:   true, // a commit on a connection that the server is closing would have an unknown outcome
	}
	if config.CAFile != "" {
		pem, err := textfile.Read(e.FS.ReadFile, config.CAFile)
		if err != nil {
			return nil, fmt.Errorf("iceberg.catalog.ca.file: %w", err)
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("iceberg.catalog.ca.file: %s contains no PEM certificate", config.CAFile)
		}
	}
	// Following a redirect would send credentials to an address that was not configured.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client := &http.Client{Transport: transport, Timeout: requestTimeout, CheckRedirect: noRedirect}
	return &Client{config: config, clock: e.Clock, http: client, signer: signer}, nil
}

func validURL(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Scheme == "http" || u.Scheme == "https") && u.Host != "" && u.User == nil && !strings.ContainsAny(address, "?#")
}

// Status is the HTTP status of a failed request. Test for it with errors.Is.
type Status int

// The statuses that callers handle.
const (
	BadRequest Status = http.StatusBadRequest
	Forbidden  Status = http.StatusForbidden
	NotFound   Status = http.StatusNotFound
	Conflict   Status = http.StatusConflict
)

func (s Status) Error() string { return fmt.Sprintf("HTTP %d %s", int(s), http.StatusText(int(s))) }

// call sends a request, and repeats it once with a new access token if the catalog rejects the cached one. in and out may be nil.
func (c *Client) call(ctx context.Context, method, path string, in, out any) error {
	token, err := c.accessToken(ctx, "")
	if err != nil {
		return err
	}
	err = c.callWith(ctx, token, method, path, in, out)
	const tokenExpired Status = 419
	if c.config.Credential != "" && (errors.Is(err, Status(http.StatusUnauthorized)) || errors.Is(err, tokenExpired)) {
		if token, err = c.accessToken(ctx, token); err == nil {
			err = c.callWith(ctx, token, method, path, in, out)
		}
	}
	if err != nil {
		return fmt.Errorf("catalog request %s %s: %w", method, path, err)
	}
	return nil
}

func (c *Client) callWith(ctx context.Context, token, method, path string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	request, err := http.NewRequestWithContext(ctx, method, c.config.URL+path, &body)
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	if c.signer != nil {
		if token, err = c.signer.sign(request, body.Bytes(), c.clock.Now()); err != nil {
			return err
		}
	} else if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := c.send(request)
	if err != nil {
		var failure struct {
			Error   struct{ Message string }
			Message string // of AWS, for a request that it has not passed to the catalog
		}
		if json.Unmarshal(response, &failure) == nil && failure.Error.Message+failure.Message != "" {
			return fmt.Errorf("%w: %.500q", err, c.redact(failure.Error.Message+failure.Message, token))
		}
		return err
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(response, out)
}

// send returns the response's body, also together with a Status.
func (c *Client) send(request *http.Request) ([]byte, error) {
	response, err := c.http.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes+1))
	switch {
	case err != nil:
		return nil, err
	case len(body) > maxResponseBytes:
		return nil, fmt.Errorf("the response exceeds %d bytes", maxResponseBytes)
	case response.StatusCode/100 != 2:
		return body, Status(response.StatusCode)
	}
	return body, nil
}
