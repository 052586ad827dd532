package state

import (
	"errors"
	"fmt"
)

// Code is an error code of Confluent's REST API.
type Code int

// Error codes.
const (
	BadRequest            Code = 400
	Unauthenticated       Code = 401
	Forbidden             Code = 40301
	RouteNotFound         Code = 404
	SubjectNotFound       Code = 40401
	VersionNotFound       Code = 40402
	SchemaNotFound        Code = 40403
	SubjectSoftDeleted    Code = 40404
	SubjectNotSoftDeleted Code = 40405
	VersionSoftDeleted    Code = 40406
	VersionNotSoftDeleted Code = 40407
	ConfigNotFound        Code = 40408
	ModeNotFound          Code = 40409
	MethodNotAllowed      Code = 405
	Incompatible          Code = 409
	InvalidRequest        Code = 422
	InvalidSchema         Code = 42201
	InvalidVersion        Code = 42202
	InvalidLevel          Code = 42203
	InvalidMode           Code = 42204
	NotPermitted          Code = 42205
	Referenced            Code = 42206
	IDMismatch            Code = 42207
	InvalidSubject        Code = 42208
	TooLarge              Code = 42209
	InvalidRuleSet        Code = 42210
	ContextNotEmpty       Code = 42211
	TooManyRequests       Code = 429
	StoreFailed           Code = 50001
	Timeout               Code = 50002
	NoLeader              Code = 50004
	Unavailable           Code = 503
	Standby               Code = 50301
)

// Status returns the HTTP status, which is the code's first three digits.
func (c Code) Status() int {
	if c >= 1000 {
		return int(c / 100)
	}
	return int(c)
}

// With returns an error with a formatted message.
func (c Code) With(format string, args ...any) *Error {
	return &Error{Code: c, Message: fmt.Sprintf(format, args...)}
}

// Error is the body of an error response.
type Error struct {
	Code    Code   `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

func hasCode(err error, code Code) bool {
	own, ok := errors.AsType[*Error](err)
	return ok && own.Code == code
}

// Clients match the texts of these errors.
var errSchemaNotFound = SchemaNotFound.With("Schema not found")

func subjectNotFound(s Subject) error { return SubjectNotFound.With("Subject '%s' not found.", s) }
