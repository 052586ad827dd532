package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

// admin is a call with an open client, for tools that send their own requests.
type admin struct {
	*call
	target operations.Target
	client *kgo.Client
}

// withAdmin connects and runs f. request is named if no broker responds.
func (c *call) withAdmin(request string, f func(*admin) error) error {
	return c.withAdminAt(request, activeController, f)
}

// activeController stands for the ID of the quorum's leader.
const activeController = -1

// withAdminAt is withAdmin for requests that must reach a certain controller if --bootstrap-controller is given.
func (c *call) withAdminAt(request string, controller int32, f func(*admin) error) error {
	t, err := c.connect(request)
	if err != nil {
		return err
	}
	if t.Controllers {
		if t.Bootstrap, err = controllerAddress(c.ctx, t, controller); err != nil {
			return err
		}
	}
	if t.Client, err = t.Connect(c.ctx, kgo.RetryTimeout(t.Timeout)); err != nil {
		return err
	}
	defer t.Client.Close()
	return f(&admin{c, t, t.Client})
}

// endpointControllers is the endpoint type of DescribeCluster that lists controllers (KIP-919).
const endpointControllers = 2

// controllerAddress returns the address of a controller, as the first bootstrap controller that knows it reports it.
func controllerAddress(ctx context.Context, t operations.Target, id int32) ([]string, error) {
	client, err := t.Connect(ctx)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	for _, seed := range client.SeedBrokers() {
		var cluster *kmsg.DescribeClusterResponse
		if cluster, err = describeCluster(ctx, seed, true, false); err != nil {
			continue
		}
		for _, node := range cluster.Brokers {
			if node.NodeID == id || id == activeController && node.NodeID == cluster.ControllerID {
				return []string{net.JoinHostPort(node.Host, fmt.Sprint(node.Port))}, nil
			}
		}
		if id != activeController {
			return nil, terse("Node %d is not a controller. Use --bootstrap-server.", id)
		}
		err = terse("The metadata quorum has no leader.")
	}
	return nil, err
}

func describeCluster(ctx context.Context, to kmsg.Requestor, controllers, fenced bool) (*kmsg.DescribeClusterResponse, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeFencedBrokers = fenced
	if controllers {
		req.EndpointType = endpointControllers
	}
	resp, err := req.RequestWith(ctx, to)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(resp.Brokers, func(a, b kmsg.DescribeClusterResponseBroker) int { return cmp.Compare(a.NodeID, b.NodeID) })
	return resp, responseError(resp.ErrorCode, resp.ErrorMessage)
}

// Request implements kmsg.Requestor.
func (a *admin) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if a.target.Controllers {
		return a.client.SeedBrokers()[0].Request(ctx, req)
	}
	return a.client.Request(ctx, req)
}

func (a *admin) timeoutMillis() int32 { return int32(a.target.Timeout.Milliseconds()) }

// liveBrokers returns the rack of each unfenced broker; empty if it has none.
func (a *admin) liveBrokers() (map[int32]string, error) {
	brokers, err := kadm.NewClient(a.client).ListBrokers(a.ctx)
	racks := map[int32]string{}
	for _, b := range brokers {
		racks[b.NodeID] = deref(b.Rack)
	}
	return racks, err
}

// controllerOption is for tools that also work on a controller listener.
var controllerOption = option{name: "bootstrap-controller", aliases: []string{"C"}, value: "host:port,...", text: "Controller listeners, instead of --bootstrap-server."}

func (g *given) requireBootstrap() error {
	if g.count("bootstrap-server", "bootstrap-controller") != 1 {
		return usageError("exactly one of the arguments --bootstrap-server --bootstrap-controller is required")
	}
	return nil
}
