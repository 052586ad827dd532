package debug

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/network/rawconn"
	"github.com/streambus/streambus/kafkaproto"
)

// RequestOptions describe the request to send.
type RequestOptions struct {
	API     string // name, in upper or lower case, or key
	Version *int16 // nil: the newest version that both sides know
	Broker  *int32 // nil: the broker that a client would choose
	Body    []byte // JSON; empty: a request with all defaults
}

// Answer is a response with details of the exchange. JSON and YAML output contain only the response.
type Answer struct {
	Name     string
	Key      int16
	Version  int16
	Broker   int32 // -1: unknown, the one at Address
	Address  string
	Why      string // why the request was sent to that broker
	Took     time.Duration
	Warnings []string // fields of the request that its version does not have

	json json.RawMessage
}

// MarshalJSON returns the response.
func (a *Answer) MarshalJSON() ([]byte, error) { return a.json, nil }

// Summary describes the request and its destination in one line.
func (a *Answer) Summary() string {
	broker := a.Address
	if a.Broker != anyBroker {
		broker = fmt.Sprintf("broker %d at %s", a.Broker, a.Address)
	}
	return fmt.Sprintf("%s (%d) version %d to %s, %s: response in %.1f ms", a.Name, a.Key, a.Version, broker, a.Why,
		float64(a.Took.Microseconds())/1000)
}

// WriteTable prints one line for each value, with the names of error codes.
func (a *Answer) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "FIELD", "VALUE", "")
	dec := json.NewDecoder(strings.NewReader(string(a.json)))
	dec.UseNumber()
	if err := flatten(dec, "", func(path string, value any) {
		note := ""
		if n, ok := value.(json.Number); ok && strings.HasSuffix(strings.ToLower(path), "errorcode") {
			if code, err := strconv.ParseInt(n.String(), 10, 16); err == nil {
				note = errorName(int16(code))
			}
		}
		t.Row(path, value, note)
	}); err != nil {
		return err
	}
	return t.Flush()
}

func errorName(code int16) string {
	if code == 0 {
		return "NONE"
	}
	return kafkaproto.ErrorForCode(code).Name
}

// flatten calls leaf for each value, in the order of the JSON.
func flatten(dec *json.Decoder, path string, leaf func(string, any)) error {
	token, err := dec.Token()
	if err != nil {
		return err
	}
	d, ok := token.(json.Delim)
	if !ok {
		if token == nil {
			token = "null"
		}
		leaf(path, token)
		return nil
	}
	if !dec.More() {
		leaf(path, map[json.Delim]string{'{': "{}", '[': "[]"}[d])
	}
	for i := 0; dec.More(); i++ {
		at := fmt.Sprintf("%s[%d]", path, i)
		if d == '{' {
			name, err := dec.Token()
			if err != nil {
				return err
			}
			at = strings.TrimPrefix(fmt.Sprintf("%s.%s", path, name), ".")
		}
		if err := flatten(dec, at, leaf); err != nil {
			return err
		}
	}
	_, err = dec.Token()
	return err
}

// Find returns an empty request of the API with this name or key.
func Find(api string) (kmsg.Request, error) {
	if key, err := strconv.ParseInt(api, 10, 16); err == nil {
		if req := kmsg.RequestForKey(int16(key)); req != nil {
			return req, nil
		}
		return nil, &operations.UsageError{Err: fmt.Errorf("unknown API key %d", key)}
	}
	want := strings.TrimSuffix(strings.ToLower(api), "request")
	for key := range int16(kmsg.MaxKey + 1) {
		if req := kmsg.RequestForKey(key); req != nil && strings.EqualFold(kmsg.NameForKey(key), want) {
			return req, nil
		}
	}
	return nil, &operations.UsageError{Err: fmt.Errorf("unknown API %q (streambus debug request --list shows them)", api)}
}

// Names returns the names of all APIs, in the order of their keys.
func Names() []string {
	var names []string
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.RequestForKey(key) != nil {
			names = append(names, kmsg.NameForKey(key))
		}
	}
	return names
}

// Request sends one request and waits for its response until t's timeout.
func Request(ctx context.Context, t operations.Target, o RequestOptions) (*Answer, error) {
	req, err := Find(o.API)
	if err != nil {
		return nil, err
	}
	set, err := decode(o.Body, req)
	if err != nil {
		return nil, err
	}
	if o.Version != nil && (*o.Version < 0 || *o.Version > req.MaxVersion()) {
		return nil, &operations.UsageError{Err: fmt.Errorf("this client supports %s versions 0-%d", kmsg.NameForKey(req.Key()), req.MaxVersion())}
	}
	to, err := route(ctx, t, req, o.Broker)
	if err != nil {
		return nil, err
	}
	c, err := dial(ctx, t, to.address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	version, err := c.chooseVersion(req, o.Version)
	if err != nil {
		return nil, err
	}
	req.SetVersion(version)
	a := &Answer{Name: kmsg.NameForKey(req.Key()), Key: req.Key(), Version: version, Broker: to.broker, Address: to.address, Why: to.why}
	a.Warnings = omittedFieldWarnings(req, set)
	if err := c.exchange(ctx, req, a); err != nil {
		return nil, c.explain(a, err)
	}
	return a, nil
}

// chooseVersion returns the version to send. A version that the user has given is sent even if the broker does not serve it.
func (c *conn) chooseVersion(req kmsg.Request, requested *int16) (int16, error) {
	if requested != nil {
		return *requested, nil
	}
	served, ok := c.versions[req.Key()]
	if !ok {
		return 0, fmt.Errorf("the broker does not support %s; --api-version N sends it anyway", kmsg.NameForKey(req.Key()))
	}
	if served.MinVersion > req.MaxVersion() {
		return 0, fmt.Errorf("%s: the broker supports versions %d-%d, this client 0-%d", kmsg.NameForKey(req.Key()), served.MinVersion, served.MaxVersion, req.MaxVersion())
	}
	return min(served.MaxVersion, req.MaxVersion()), nil
}

// omittedFieldWarnings returns a warning for each field that was set but is not part of the version.
func omittedFieldWarnings(req kmsg.Request, set map[string]bool) []string {
	var list []string
	for _, f := range fieldsOf(kmsg.RequestForKey(req.Key())) {
		if set[f.Path] && !f.in(req.GetVersion()) {
			list = append(list, fmt.Sprintf("%s is not sent: it is in versions %s of %s, not in %d",
				f.Path, f.Versions(req.MaxVersion()), kmsg.NameForKey(req.Key()), req.GetVersion()))
		}
	}
	return list
}

func (c *conn) exchange(ctx context.Context, req kmsg.Request, a *Answer) error {
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	start := time.Now()
	if err := c.raw.Send(req); err != nil {
		return err
	}
	if p, ok := req.(*kmsg.ProduceRequest); ok && p.Acks == 0 {
		a.json, a.Warnings = json.RawMessage("null"), append(a.Warnings, "acks is 0: no response is expected")
		return nil
	}
	body, err := c.raw.Receive()
	a.Took = time.Since(start)
	if err != nil {
		return err
	}
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	if err := rawconn.Decode(resp, body); err != nil {
		return fmt.Errorf("%w; its %d bytes: %x", err, len(body), body[:min(len(body), 512)])
	}
	a.json = encode(resp, fieldsOf(kmsg.RequestForKey(req.Key()).ResponseKind()))
	return nil
}

// explain adds the probable reason if the connection was closed or no response arrived.
func (c *conn) explain(a *Answer, err error) error {
	served, ok := c.versions[a.Key]
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = context.DeadlineExceeded
	case errors.Is(err, net.ErrClosed), !errors.Is(err, rawconn.ErrClosed):
	case !ok:
		err = fmt.Errorf("%w (the broker does not advertise this API)", err)
	case a.Version < served.MinVersion || a.Version > served.MaxVersion:
		err = fmt.Errorf("%w (the broker supports versions %d-%d)", err, served.MinVersion, served.MaxVersion)
	}
	return fmt.Errorf("%s version %d to %s: %w", a.Name, a.Version, a.Address, err)
}
