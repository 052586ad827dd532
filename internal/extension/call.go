package extension

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Raw is a request that is sent as it is. All other values are sent as JSON.
type Raw string

// Binary is a result that is returned as it is. All other results are decoded from JSON.
type Binary []byte

// Error is the error code of a response.
type Error struct {
	Kind    *kerr.Error
	Message string // the broker's text, or else the general one of Kind
}

func (e *Error) Error() string { return e.Kind.Message + ": " + e.Message }
func (e *Error) Unwrap() error { return e.Kind }

// BrokerError returns the error code in err, from a private call or from franz-go, and its text. Without one, kind is nil.
func BrokerError(err error) (kind *kerr.Error, text string) {
	if own, ok := errors.AsType[*Error](err); ok {
		return own.Kind, own.Message
	}
	if kind, ok := errors.AsType[*kerr.Error](err); ok {
		return kind, kind.Description
	}
	return nil, ""
}

// Do sends a request once, and decodes the response into result.
func (c *Call) Do(ctx context.Context, to kmsg.Requestor, request, result any) error {
	req, err := c.Encode(request)
	if err != nil {
		return err
	}
	resp, err := to.Request(ctx, req)
	if err != nil {
		return err
	}
	return c.Decode(resp, result)
}

// Encode returns the Kafka request that carries a request.
func (c *Call) Encode(request any) (kmsg.Request, error) {
	raw, isRaw := request.(Raw)
	body := []byte(raw)
	if !isRaw {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return nil, err
		}
	}
	if err := c.CheckSize(body); err != nil {
		return nil, err
	}
	req := kmsg.RequestForKey(int16(c.API))
	if dirs, ok := req.(*kmsg.DescribeLogDirsRequest); ok {
		dirs.Topics = []kmsg.DescribeLogDirsRequestTopic{} // null would list every replica
	}
	tagsOf(req).Set(c.Tag, body)
	return req, nil
}

// CheckSize returns an error if a request is too large.
func (c *Call) CheckSize(body []byte) error {
	if len(body) > c.MaxRequestBytes {
		return fmt.Errorf("the %s request has %d bytes, more than the limit of %d", c.Name, len(body), c.MaxRequestBytes)
	}
	return nil
}

// Decode reads a response into result. It returns an *Error for an error code, and ErrUnsupported if the broker ignored the request.
func (c *Call) Decode(resp kmsg.Response, result any) error {
	if code, message := errorOf(resp); code != 0 {
		err := &Error{Kind: kerr.TypedErrorForCode(code)}
		err.Message = err.Kind.Description
		if message != nil && *message != "" {
			err.Message = *message
		}
		return err
	}
	if text, ok := field(resp, c.ErrorTag); ok && c.ErrorTag != 0 {
		return errors.New(string(text))
	}
	body, ok := field(resp, c.Tag)
	if !ok {
		return c.ErrUnsupported
	}
	if binary, ok := result.(*Binary); ok {
		*binary = body
		return nil
	}
	return json.Unmarshal(body, result)
}

// Body returns the request of this call in a Kafka request, or false if it has none.
func (c *Call) Body(req kmsg.Request) ([]byte, bool) {
	if req.Key() != int16(c.API) {
		return nil, false
	}
	return field(req, c.Tag)
}

// SetResult adds the encoded result to a response.
func (c *Call) SetResult(resp kmsg.Response, result []byte) { tagsOf(resp).Set(c.Tag, result) }

// SetError adds an error to a response. code and message are its form in Kafka's protocol.
func (c *Call) SetError(resp kmsg.Response, err error, code int16, message *string) {
	if c.ErrorTag != 0 && code != kerr.ClusterAuthorizationFailed.Code {
		tagsOf(resp).Set(c.ErrorTag, []byte(err.Error()))
		return
	}
	switch resp := resp.(type) {
	case *kmsg.DescribeClusterResponse:
		resp.ErrorCode = code
		resp.ErrorMessage = message
	case *kmsg.DescribeLogDirsResponse:
		resp.ErrorCode = code
	}
}

func errorOf(resp kmsg.Response) (code int16, message *string) {
	switch resp := resp.(type) {
	case *kmsg.DescribeClusterResponse:
		return resp.ErrorCode, resp.ErrorMessage
	case *kmsg.DescribeLogDirsResponse:
		return resp.ErrorCode, nil
	}
	return 0, nil
}

// tagsOf returns the tagged fields of a request or response of an API in Calls.
func tagsOf(message any) *kmsg.Tags {
	switch m := message.(type) {
	case *kmsg.DescribeClusterRequest:
		return &m.UnknownTags
	case *kmsg.DescribeClusterResponse:
		return &m.UnknownTags
	case *kmsg.DescribeLogDirsRequest:
		return &m.UnknownTags
	case *kmsg.DescribeLogDirsResponse:
		return &m.UnknownTags
	}
	panic(fmt.Sprintf("extension: %T carries no private call", message))
}

func field(message any, wanted uint32) (value []byte, found bool) {
	tagsOf(message).Each(func(tag uint32, v []byte) {
		if tag == wanted {
			value = v
			found = true
		}
	})
	return value, found
}
