package objstore

import (
	"context"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/feature/ec2/imds"
)

// metadataTokenTimeout limits the request for an IMDSv2 token. Its response never reaches a container beyond the instance's hop limit,
// and the SDK then continues with IMDSv1.
const metadataTokenTimeout = time.Second

// instanceMetadata is the client of the instance metadata service. It is a wrapper because the SDK needs it while it loads the
// configuration, from which it is made.
type instanceMetadata struct{ *imds.Client }

// configure removes the SDK's timeout of 500 ms for each response, which is too short for a proxy that calls STS first, such as kube2iam.
// The SDK sets it only on its own type of HTTP client. Its timeout of 5 s for each operation remains.
func (m *instanceMetadata) configure(cfg aws.Config) {
	m.Client = imds.NewFromConfig(cfg, func(o *imds.Options) { o.HTTPClient = metadataHTTPClient{cfg.HTTPClient} })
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
