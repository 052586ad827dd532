package objstore

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// Sentinel errors, for errors.Is.
var (
	// ErrNotFound: there is no such object.
	ErrNotFound = errors.New("not found")
	// ErrNoStore: the bucket, container or directory does not exist. It may return with all its objects, so none of them counts as missing.
	ErrNoStore = errors.New("the store does not exist")
	// ErrConflict: a Put's condition does not hold, as the object has another version; or the object was replaced while Get read it.
	ErrConflict = errors.New("object version conflict")
	// ErrRange: a Get starts at or past the end of the object.
	ErrRange = errors.New("the range starts past the end of the object")
	// ErrUncertain: an attempt got no response, so the store may have applied it, or may still do so. A Put that fails with both
	// ErrConflict and ErrUncertain may have conflicted with its own earlier attempt: read the object to find out.
	ErrUncertain = errors.New("an attempt without a response may have been applied")
	// ErrIgnoresConditions: the store accepted a Put whose condition did not hold. It must not be used.
	ErrIgnoresConditions = errors.New("the store ignores conditions")
	// ErrUnsupported: Probe found that the store lacks a required feature. It accompanies ErrIgnoresConditions.
	ErrUnsupported = errors.New("unsupported object store")
)

// Error describes a failed call and the store's response. It contains no credentials.
type Error struct {
	Store  string // as Store.String
	Call   string // put, get, list, delete
	Object string // its name, or the prefix of a list
	Status int    // of HTTP; 0: there was no response
	Code   string // the store's own, such as AccessDenied
	Text   string // what the store or the network said
	// Uncertain is set if the call changes something and an attempt of it got no response.
	Uncertain bool

	kind  error // one of the sentinels, or nil
	cause error // for errors.Is alone; Error does not print it, as it may hold a URL with a signature
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Store + ": " + e.Call + " " + strconv.Quote(e.Object) + ":")
	if e.Status != 0 {
		b.WriteString(" " + strconv.Itoa(e.Status))
	}
	if e.Code != "" {
		b.WriteString(" " + e.Code)
	}
	if text := e.Text; text != "" {
		b.WriteString(" " + text)
	} else if e.kind != nil {
		b.WriteString(" " + e.kind.Error())
	}
	if e.Uncertain {
		b.WriteString(" (" + ErrUncertain.Error() + ")")
	}
	return b.String()
}

// Is makes errors.Is work with the sentinels.
func (e *Error) Is(target error) bool {
	return e.kind != nil && target == e.kind || e.Uncertain && target == ErrUncertain
}

func (e *Error) Unwrap() error { return e.cause }

// maxErrorText limits the response text quoted in an error.
const maxErrorText = 1000

// responseError converts an error response.
func responseError(status int, code, text string) *Error {
	e := &Error{Status: status, Code: code, Text: short(text)}
	switch {
	case status == http.StatusNotFound && (code == "NoSuchBucket" || code == "ContainerNotFound"):
		e.kind = ErrNoStore
	case status == http.StatusNotFound:
		e.kind = ErrNotFound
	case code == "orgPolicyConstraintFailed" || code == "LeaseIdMissing":
		// GCS and Azure refuse these with 412 too. As a conflict, the refusal would tell the caller that the object exists.
	case status == http.StatusPreconditionFailed:
		e.kind = ErrConflict
	case status == http.StatusRequestedRangeNotSatisfiable:
		e.kind = ErrRange
	}
	return e
}

// replaced turns the not-found code of a conditional put into a conflict: the version to replace no longer exists.
func replaced(err error, notFoundCode string) error {
	var e *Error
	if errors.As(err, &e) && e.Code == notFoundCode {
		e.kind = ErrConflict
	}
	return err
}

// transportError converts a failure without a response. It omits the request URL, whose query may contain a signature.
func transportError(err error) *Error {
	var known *Error
	if errors.As(err, &known) {
		return known
	}
	text := err.Error()
	var u *url.Error
	if errors.As(err, &u) {
		text = u.Err.Error()
	}
	return &Error{Text: short(text), cause: err}
}

func short(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	if len(text) > maxErrorText {
		text = strings.ToValidUTF8(text[:maxErrorText], "") + "..."
	}
	return text
}

// busy tells whether the store wants fewer requests, or can't keep up with those that it has.
func (e *Error) busy() bool {
	switch e.Status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusRequestTimeout, http.StatusGatewayTimeout:
		return true
	}
	switch e.Code {
	case "Throttling", "ThrottlingException", "KMS.ThrottlingException", "RequestLimitExceeded", "RequestThrottled", "SlowDown": // S3, often with status 400
		return true
	case "OperationTimedOut": // Azure, with status 500: a partition is at its limit
		return true
	}
	return errors.Is(e.cause, errTimeout) || errors.Is(e.cause, context.DeadlineExceeded)
}

// tokenExpired reports whether S3 or GCS has rejected temporary credentials that the cache considers valid, as after a clock jump.
func (e *Error) tokenExpired() bool {
	return e.Code == "ExpiredToken" || e.Code == "ExpiredTokenException" || e.Code == "TokenRefreshRequired" || e.Code == "authError"
}

// Retriable reports whether the same request may succeed later.
func (e *Error) Retriable() bool {
	switch {
	case e.kind != nil || errors.Is(e.cause, errPermanent):
		return false
	case e.busy() || e.tokenExpired() || e.Status >= 500 && e.Status != http.StatusNotImplemented:
		return true
	case e.Code == "BadDigest" || e.Code == "Md5Mismatch" || e.Code == "invalid" && strings.Contains(e.Text, "calculated CRC32C"): // corrupted in transit
		return true
	case e.Code == "RequestTimeout" || e.Code == "IncompleteBody": // S3, with status 400: the upload stalled or was cut off
		return true
	case e.Status == http.StatusConflict && e.Code == "ConditionalRequestConflict": // S3: another request for the same name was under way
		return true
	}
	return e.Status == 0
}

// errPermanent marks errors that a retry cannot fix, such as those of the caller's writer or a local disk.
var errPermanent = errors.New("not retriable")

// permanent wraps an error so that it is not retried.
func permanent(err error) *Error {
	return &Error{Text: short(err.Error()), cause: errors.Join(errPermanent, err)}
}
