package ui

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect/v2"

	v1 "github.com/streambus/streambus/admin/api/streambus/v1"
	"github.com/streambus/streambus/admin/rpc"
	"github.com/streambus/streambus/security"
)

// afterRestart is a cluster where one partition is not led by its preferred replica.
type afterRestart struct {
	v1.UnimplementedClusterServiceHandler
}

func (afterRestart) DescribeCluster(context.Context, *v1.DescribeClusterRequest) (*v1.DescribeClusterResponse, error) {
	return &v1.DescribeClusterResponse{Totals: &v1.ClusterTotals{NotLedByPreferred: 1}}, nil
}

func (afterRestart) DescribeFeatures(context.Context, *v1.DescribeFeaturesRequest) (*v1.DescribeFeaturesResponse, error) {
	return &v1.DescribeFeaturesResponse{}, nil
}

// rights serves the user's authorized operations on the cluster.
type rights struct {
	v1.UnimplementedAccessServiceHandler
	cluster []string
}

func (r rights) ListOperations(context.Context, *v1.ListOperationsRequest) (*v1.ListOperationsResponse, error) {
	return &v1.ListOperationsResponse{Cluster: r.cluster}, nil
}

func TestElectionIsOfferedOnlyToAuthorizedUsers(t *testing.T) {
	for right, offered := range map[string]bool{"DESCRIBE": false, "ALTER": true} {
		server := connect.NewServer()
		v1.RegisterClusterServiceHandler(server, afterRestart{})
		v1.RegisterAccessServiceHandler(server, rights{cluster: []string{right}})
		request, response := httptest.NewRequest("GET", "/brokers", nil), httptest.NewRecorder()
		user := rpc.User{Client: security.Client{Principal: security.User("alice")}, LoggedIn: true}
		New(Options{Server: server}).ServeHTTP(response, request.WithContext(rpc.WithUser(t.Context(), user)))
		if page := response.Body.String(); response.Code != 200 || strings.Contains(page, `action="/brokers:elect"`) != offered {
			t.Errorf("%s: %d %s", right, response.Code, page)
		}
	}
}
