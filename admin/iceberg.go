package admin

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/streambus/streambus/admin/internal/icebergrest"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// IcebergOptions are the node's parts of the Iceberg REST catalog.
type IcebergOptions = icebergrest.Options

func newIcebergHandler(o *Options) http.Handler {
	catalog := icebergrest.New(o.Iceberg, func(ctx context.Context) (security.Client, error) {
		user, err := rpc.UserOf(ctx)
		return user.Client, err
	})
	if o.Iceberg == nil || o.IssueIcebergToken == nil {
		return icebergrest.WithoutPlaceholderToken(newGuard(o, o.Login, catalog))
	}
	g := newGuard(o, func(r *http.Request) (rpc.User, error) {
		if token, ok := icebergrest.TokenOf(r); ok {
			return o.IcebergTokenUser(r, token)
		}
		return o.Login(r)
	}, catalog)
	mux := http.NewServeMux()
	mux.Handle("/", g)
	// The credentials of a token request may be in its body, so it bypasses the guard's login, and keeps the budget of an unauthenticated one.
	mux.Handle(icebergrest.TokenRoute, icebergrest.NewTokenHandler(func(r *http.Request, user, password string) (token string, lifetime time.Duration, err error) {
		if err = g.checkOrigin(r); err == nil {
			token, lifetime, err = o.IssueIcebergToken(r, user, password)
		}
		if rejected, ok := errors.AsType[ErrRefused](err); ok {
			err = kafkaproto.ErrClusterAuthorizationFailed.With("%s", rejected)
		}
		return token, lifetime, err
	}))
	return icebergrest.WithoutPlaceholderToken(mux)
}
