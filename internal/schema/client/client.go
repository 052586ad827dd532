// Package client calls the REST API of a Confluent-compatible schema registry, over HTTP or within the process, and converts records
// to and from JSON with its schemas. The command line, the console and the REST proxy share it. Read client.go for requests,
// schemas.go for loading schemas, and records.go for the wire format.
package client

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
)

const (
	mediaType            = "application/vnd.schemaregistry.v1+json"
	defaultResponseBytes = 64 << 20
)

// Client is safe for concurrent use once its fields are set.
type Client struct {
	URLs           []string // the next one is tried if a registry is unavailable
	User, Password string
	Token          string // a bearer token, in place of a user
	HTTP           *http.Client
	ResponseBytes  int // the largest response; 0: 64 MiB
	// Principal names the caller whose share of the process's parser slots a call uses. If it is nil, all calls have one share.
	Principal func(context.Context) string
	// PrefixedBytes lists the keys and values, as TOPIC-key and TOPIC-value, in which a top-level Avro "bytes" is read and written with
	// its length prefix. A * matches any text. All others have the form of Confluent's serializers.
	PrefixedBytes []string

	parsed parsedCache
}

var (
	// ErrUnavailable marks network errors and responses with a 5xx status.
	ErrUnavailable = errors.New("the schema registry is unreachable")
	// ErrParseTimeout is the ErrUnavailable of a call whose context ended before its schema was parsed.
	ErrParseTimeout = fmt.Errorf("%w: timed out parsing the schema", ErrUnavailable)
	// ErrInvalidSchema marks a schema that was fetched, with its references, but cannot be parsed.
	ErrInvalidSchema = errors.New("invalid schema")
	// ErrInvalidResponse marks a response that no registry would send.
	ErrInvalidResponse = errors.New("invalid response from the schema registry")
)

// Error is a registry's error response.
type Error struct {
	Status  int    `json:"-"`
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string {
	return fmt.Sprintf("schema registry error %d: %s", cmp.Or(e.Code, e.Status), cmp.Or(e.Message, http.StatusText(e.Status)))
}

// Is matches ErrUnavailable for server errors.
func (e *Error) Is(target error) bool {
	return target == ErrUnavailable && e.Status >= http.StatusInternalServerError
}

// Status returns the HTTP status of a registry's error response, or 0 for any other error.
func Status(err error) int {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return 0
}

// Path joins escaped segments.
func Path(segments ...any) string {
	var path strings.Builder
	for _, segment := range segments {
		text := url.PathEscape(fmt.Sprint(segment))
		if text == "." || text == ".." {
			text = strings.ReplaceAll(text, ".", "%2E")
		}
		path.WriteString("/" + text)
	}
	return path.String()
}

// Get is Do without a request body.
func (c *Client) Get(ctx context.Context, path string, response any) error {
	return c.Do(ctx, http.MethodGet, path, nil, response)
}

// Do sends request as JSON and decodes the answer into response. Both may be nil.
func (c *Client) Do(ctx context.Context, method, path string, request, response any) error {
	var body bytes.Buffer
	if request != nil {
		encoder := json.NewEncoder(&body)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(request); err != nil {
			return err
		}
	}
	err := ErrUnavailable
	for _, base := range c.URLs {
		err = c.send(ctx, method, strings.TrimSuffix(base, "/")+path, body.Bytes(), response)
		if !errors.Is(err, ErrUnavailable) || method == http.MethodDelete { // deleting "latest" twice would delete two versions
			break
		}
	}
	return err
}

func (c *Client) send(ctx context.Context, method, address string, body []byte, response any) error {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return fmt.Errorf("%w: invalid URL", ErrUnavailable)
	}
	req.Header.Set("Accept", mediaType+", application/json")
	req.Header.Set("Content-Type", mediaType)
	if c.Token != "" {
		req.Header.Set("Authorization", "Bearer "+c.Token)
	} else if c.User != "" {
		req.SetBasicAuth(c.User, c.Password)
	}
	resp, err := c.HTTP.Do(req)
	if err != nil {
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	}
	defer resp.Body.Close()
	limit := cmp.Or(c.ResponseBytes, defaultResponseBytes)
	text, err := io.ReadAll(io.LimitReader(resp.Body, int64(limit)+1))
	switch {
	case err != nil:
		return fmt.Errorf("%w: %v", ErrUnavailable, err)
	case resp.Request.Method != method:
		return fmt.Errorf("%w: a redirect turned %s into %s; use the registry's final URL", ErrInvalidResponse, method, resp.Request.Method)
	case resp.StatusCode >= http.StatusMultipleChoices:
		failure := &Error{Status: resp.StatusCode}
		if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/html") {
			failure.Message = http.StatusText(resp.StatusCode) + " (the response is a web page: check the registry's URL)"
		} else if json.Unmarshal(text, failure) != nil {
			failure.Message = fmt.Sprintf("%.300s", bytes.TrimSpace(text))
		}
		return failure
	case len(text) > limit:
		return fmt.Errorf("%w: more than %d bytes", ErrInvalidResponse, limit)
	case response != nil && json.Unmarshal(text, response) != nil:
		return fmt.Errorf("%w: %.40q", ErrInvalidResponse, text)
	}
	return nil
}
