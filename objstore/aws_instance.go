package objstore

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials/ec2rolecreds"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

// metadataTokenTimeout limits the request for an IMDSv2 token. Its response never reaches a container beyond the instance's hop limit,
// and the SDK then continues with IMDSv1.
const metadataTokenTimeout = time.Second

// instanceRole keeps the last credentials of the EC2 instance role across loads, to bridge outages of the metadata service. The SDK
// reports an expiry within an hour, although they last for several, and AWS extends their validity during an outage.
type instanceRole struct {
	mu   sync.Mutex
	last aws.Credentials
}

// provider removes the SDK's timeout of 500 ms for each response, which is too short for a proxy that calls STS first, such as kube2iam.
// The SDK sets it only on its own type of HTTP client. Its timeout of 5 s for each operation remains.
func (r *instanceRole) provider(cfg aws.Config) aws.CredentialsProviderFunc {
	client := imds.NewFromConfig(cfg, func(o *imds.Options) { o.HTTPClient = metadataHTTPClient{cfg.HTTPClient} })
	role := ec2rolecreds.New(func(o *ec2rolecreds.Options) { o.Client = client })
	return func(ctx context.Context) (aws.Credentials, error) {
		v, err := role.Retrieve(ctx)
		r.mu.Lock()
		defer r.mu.Unlock()
		if err != nil {
			return role.HandleFailToRefresh(ctx, r.last, err)
		}
		r.last = v
		return v, nil
	}
}

type metadataHTTPClient struct{ client aws.HTTPClient }

// Do implements aws.HTTPClient.
func (c metadataHTTPClient) Do(r *http.Request) (*http.Response, error) {
	if r.Method == http.MethodPut {
		ctx, cancel := context.WithCancel(r.Context())
		time.AfterFunc(metadataTokenTimeout, cancel) // not on return, because the caller has yet to read the body
		r = r.WithContext(ctx)
	}
	return c.client.Do(r)
}
