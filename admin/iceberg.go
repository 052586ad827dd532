package admin

import (
	"context"
	"net/http"

	"github.com/streambus/streambus/admin/internal/icebergrest"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/security"
)

// IcebergOptions are the node's parts of the Iceberg REST catalog.
type IcebergOptions = icebergrest.Options

func newIcebergHandler(o *Options) http.Handler {
	catalog := icebergrest.New(o.Iceberg, func(ctx context.Context) (security.Client, error) {
		user, err := rpc.UserOf(ctx)
		return user.Client, err
	})
	return icebergrest.WithoutPlaceholderToken(newGuard(o, o.Login, catalog))
}
