package icebergrest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// apiError is the specification's ErrorModel.
type apiError struct {
	Code    int    `json:"code"`
	Type    string `json:"type"`
	Message string `json:"message"`
}

func (e apiError) Error() string { return e.Message }

func (e apiError) with(format string, args ...any) apiError {
	e.Message = fmt.Sprintf(format, args...)
	return e
}

var (
	errBadRequest      = apiError{Code: http.StatusBadRequest, Type: "BadRequestException"}
	errUnauthenticated = apiError{Code: http.StatusUnauthorized, Type: "NotAuthorizedException"}
	errForbidden       = apiError{Code: http.StatusForbidden, Type: "ForbiddenException"}
	errNoNamespace     = apiError{Code: http.StatusNotFound, Type: "NoSuchNamespaceException"}
	errNoTable         = apiError{Code: http.StatusNotFound, Type: "NoSuchTableException"}
	errNoEndpoint      = apiError{Code: http.StatusNotFound, Type: "NotFoundException"}
	errThrottled       = apiError{Code: http.StatusTooManyRequests, Type: "SlowDownException"}
	errUnverified      = apiError{Code: http.StatusServiceUnavailable, Type: "ServiceUnavailableException"}
	errInternal        = apiError{Code: http.StatusInternalServerError, Type: "InternalServerError"}

	errWarehouse = apiError{http.StatusServiceUnavailable, "ServiceUnavailableException", "reading the warehouse failed: the node's log has the cause"}
	// errNoCatalog is not a 404, which clients would take for a missing table.
	errNoCatalog = apiError{http.StatusNotImplemented, "UnsupportedOperationException",
		"this node has no built-in Iceberg catalog: only brokers with iceberg.warehouse.url and without iceberg.catalog.url serve it"}
)

func writeError(w http.ResponseWriter, err error) {
	kind := errInternal
	switch {
	case errors.As(err, &kind):
	case errors.Is(err, kafkaproto.ErrSaslAuthenticationFailed):
		kind = errUnauthenticated
	case errors.Is(err, security.ErrProviderUnavailable):
		kind = errUnverified
	case errors.Is(err, kafkaproto.ErrClusterAuthorizationFailed):
		kind = errForbidden
	case errors.Is(err, kafkaproto.ErrThrottlingQuotaExceeded):
		kind = errThrottled
	}
	body, _ := json.Marshal(object{"error": kind.with("%v", err)}) // it has only strings and a number
	writeJSON(w, kind.Code, body)
}

// rejectTokenRequest responds in OAuth's error format on a node that accepts no passwords.
func rejectTokenRequest(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusBadRequest, []byte(`{"error":"unsupported_grant_type","error_description":`+
		`"this catalog issues no tokens: set oauth2-server-uri to your identity provider"}`))
}
