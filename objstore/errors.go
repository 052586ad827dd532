package objstore

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// What a call can end with, for errors.Is. All are of type *Error.
var (
	// ErrNotFound: there is no such object, or no such bucket; the text says which if the store does.
	ErrNotFound = errors.New("not found")
	// ErrConflict: a Put's condition does not hold, as the object has another version; or the object was replaced while Get read it.
	ErrConflict = errors.New("the object has another version")
	// ErrRange: a Get begins at or behind the object's end.
	ErrRange = errors.New("the range begins behind the object's end")
	// ErrUncertain: an attempt of this call got no answer, so the store may have carried it out, or may still do so. A Put that ended with
	// ErrConflict and ErrUncertain may have met itself: read the object to find out.
	ErrUncertain = errors.New("an attempt without an answer may have been carried out")
	// ErrIgnoresConditions: the store has answered a Put with success although its condition did not hold. It must not be used.
	ErrIgnoresConditions = errors.New("the store ignores conditions")
	// ErrUnsupported: Probe found that the store lacks a required feature. It accompanies ErrIgnoresConditions.
	ErrUnsupported = errors.New("unsupported object store")
)

// Error says which call of which store failed, and what the store answered. It holds no credentials.
type Error struct {
	Store  string // as Store.String
	Call   string // put, get, list, delete
	Object string // its name, or the prefix of a list
	Status int    // of HTTP; 0: there was no answer
	Code   string // the store's own, such as AccessDenied
	Text   string // what the store or the network said
	// Uncertain is set if the call changes something and an attempt of it got no answer.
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

// longestText is how much of a store's answer an error repeats.
const longestText = 1000

// answered is an error that a store answered with.
func answered(status int, code, text string) *Error {
	e := &Error{Status: status, Code: code, Text: short(text)}
	switch {
	case status == http.StatusNotFound:
		e.kind = ErrNotFound
	case status == http.StatusPreconditionFailed:
		e.kind = ErrConflict
	case status == http.StatusRequestedRangeNotSatisfiable:
		e.kind = ErrRange
	}
	return e
}

// replaced is the error of a put. If the version to be replaced is gone, stores say with a code of their own that there is nothing: that is a conflict.
func replaced(err error, nothing string) error {
	var e *Error
	if errors.As(err, &e) && e.Code == nothing {
		e.kind = ErrConflict
	}
	return err
}

// unanswered is an error of the network, of credentials, or of this machine. The addresses of requests may have signatures in their query, so
// they are left out.
func unanswered(err error) *Error {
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
	if len(text) > longestText {
		text = strings.ToValidUTF8(text[:longestText], "") + "..."
	}
	return text
}

// busy tells whether the store wants fewer requests, or can't keep up with those that it has.
func (e *Error) busy() bool {
	switch e.Status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusRequestTimeout, http.StatusGatewayTimeout:
		return true
	}
	return errors.Is(e.cause, errTooSlow) || errors.Is(e.cause, context.DeadlineExceeded)
}

// again tells whether the same request may succeed later.
func (e *Error) again() bool {
	switch {
	case e.kind != nil || errors.Is(e.cause, errGiveUp):
		return false
	case e.busy() || e.Status >= 500 && e.Status != http.StatusNotImplemented:
		return true
	case e.Code == "BadDigest" || e.Code == "Md5Mismatch": // corrupted in transit
		return true
	case e.Status == http.StatusConflict && e.Code == "ConditionalRequestConflict": // S3: another request for the same name was under way
		return true
	}
	return e.Status == 0
}

// errGiveUp marks errors that trying again does not mend: of the caller's writer, of a local disk, of credentials that are not there.
var errGiveUp = errors.New("not to be tried again")

// final wraps an error so that it is not tried again.
func final(err error) *Error {
	return &Error{Text: short(err.Error()), cause: errors.Join(errGiveUp, err)}
}
