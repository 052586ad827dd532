package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

const (
	// globalS3Host serves the buckets of globalRegion, and knows the region of all other buckets of the standard partition.
	globalS3Host = "s3.amazonaws.com"
	globalRegion = "us-east-1"
)

// awsDomains maps the region prefixes of the other AWS partitions to their domains.
var awsDomains = map[string]string{
	"cn-":      "amazonaws.com.cn",
	"eusc-":    "amazonaws.eu",
	"eu-isoe-": "cloud.adc-e.uk",
	"us-iso-":  "c2s.ic.gov",
	"us-isob-": "sc2s.sgov.gov",
	"us-isof-": "csp.hci.ic.gov",
}

// awsHost returns the host of a service in a region. It follows AWS's naming rule, so new regions need no new release.
func awsHost(service, region string) string {
	for prefix, domain := range awsDomains {
		if strings.HasPrefix(region, prefix) {
			return service + "." + region + "." + domain
		}
	}
	return service + "." + region + ".amazonaws.com"
}

// awsRegionName accepts any label of a host name.
var awsRegionName = regexp.MustCompile(`^[a-z0-9-]+$`)

// regionOfHost returns the region of a standard regional endpoint, with or without dual stack, or "" for any other host.
func regionOfHost(host string) string {
	host = strings.Replace(host, "s3.dualstack.", "s3.", 1)
	region, _, _ := strings.Cut(strings.TrimPrefix(host, "s3."), ".")
	if host != awsHost("s3", region) {
		return ""
	}
	return region
}

// regionOfEndpoint is regionOfHost for the other Amazon endpoints too, such as those of FIPS and PrivateLink.
func regionOfEndpoint(u url.URL) string {
	region := cmp.Or(regionOfHost(u.Hostname()), s3utils.GetRegionFromURL(u))
	if region == "accelerate" || !awsRegionName.MatchString(region) { // minio-go takes whatever follows "s3-" for a region
		return ""
	}
	return region
}

// s3Endpoint decides where the requests for a bucket go.
type s3Endpoint struct {
	bucket    string
	given     *url.URL // nil: the region's endpoint. Requests omit its path.
	pathStyle *bool    // nil: the default of the host
	dualstack *bool    // nil: as given
}

// parseS3Endpoint also returns the configured region, which may be empty.
func parseS3Endpoint(bucket string, options url.Values) (e s3Endpoint, region string, err error) {
	e.bucket = bucket
	region = options.Get("region")
	if address := cmp.Or(options.Get("endpoint"), os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL")); address != "" {
		e.given, err = parseEndpoint(address)
		if err != nil {
			return e, "", err
		}
		region = cmp.Or(region, regionOfEndpoint(*e.given))
	}
	region = cmp.Or(region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"))
	if e.isGlobal() && region != "" && !awsRegionName.MatchString(region) {
		return e, "", fmt.Errorf("region %q is not an AWS region, such as eu-west-1; for another service, set the option endpoint", region)
	}
	e.pathStyle, err = optionalBool(options, "path-style")
	if err != nil {
		return e, "", err
	}
	e.dualstack, err = optionalBool(options, "dualstack")
	return e, region, err
}

func optionalBool(options url.Values, name string) (*bool, error) {
	text := options.Get(name)
	if text == "" {
		return nil, nil
	}
	value, err := strconv.ParseBool(text)
	if err != nil {
		return nil, fmt.Errorf("%s=%q: must be true or false", name, text)
	}
	return &value, nil
}

// isGlobal reports whether the endpoint names Amazon S3, but none of its regions.
func (e s3Endpoint) isGlobal() bool { return e.given == nil || e.given.Host == globalS3Host }

// service returns the scheme and host for a region. An empty region means that it is not known yet.
func (e s3Endpoint) service(region string) url.URL {
	u := url.URL{Scheme: "https", Host: globalS3Host}
	if e.given != nil {
		u = url.URL{Scheme: e.given.Scheme, Host: e.given.Host}
	}
	// Proxies drop a default port from the Host header, which is signed.
	u.Host = strings.TrimSuffix(u.Host, map[string]string{"http": ":80", "https": ":443"}[u.Scheme])
	dualstack := e.dualstack != nil && *e.dualstack
	switch {
	case dualstack && u.Host == "s3-"+region+".amazonaws.com": // the legacy form of a regional endpoint
	case u.Host != globalS3Host:
		region = regionOfHost(u.Host)
		if region == "" || e.dualstack == nil {
			return u
		}
	case dualstack:
		region = cmp.Or(region, globalRegion)
	case region == "" || region == globalRegion && e.given != nil:
		return u
	}
	u.Host = awsHost("s3", region)
	if dualstack {
		u.Host = awsHost("s3.dualstack", region)
	}
	return u
}

// url returns the address of an object, or of the bucket if name is empty.
func (e s3Endpoint) url(region, name string, query url.Values) string {
	u := e.service(region)
	inCertificate := u.Scheme == "http" || !strings.Contains(e.bucket, ".") // a wildcard matches one label
	pathStyle := !inCertificate || regionOfHost(u.Host) == "" && !s3utils.IsVirtualHostSupported(u, e.bucket)
	if e.pathStyle != nil {
		pathStyle = *e.pathStyle
	}
	address := u.Scheme + "://" + e.bucket + "." + u.Host + "/" + s3utils.EncodePath(name)
	if pathStyle {
		address = u.Scheme + "://" + u.Host + "/" + e.bucket + "/" + s3utils.EncodePath(name)
	}
	if len(query) > 0 {
		address += "?" + s3utils.QueryEncode(query)
	}
	return address
}

var errNoRegion = errors.New("the bucket's region is unknown: set the option region, or AWS_REGION")

// findRegion asks the store for the region of the bucket. GetBucketLocation needs a permission of its own, but without it, Amazon names
// the region in any response to HeadBucket. Other servers may have no regions, and then accept signatures for globalRegion.
func (s *s3Store) findRegion(ctx context.Context) (string, error) {
	resp, err := s.roundTrip(ctx, "", s3Request{method: http.MethodGet, query: url.Values{"location": {""}}})
	if err != nil {
		return "", err
	}
	if resp.StatusCode == http.StatusOK {
		var location string
		err := decodeXML(resp, &location)
		location = strings.TrimSpace(location)
		if location == "EU" {
			location = "eu-west-1"
		}
		return cmp.Or(location, globalRegion), err
	}
	rejection, region := s.readError(resp, "")
	switch {
	case region != "":
		return region, nil
	case resp.Header.Get("Server") == "AmazonSnowball":
		return "snowball", nil
	case rejection.Retriable() || rejection.kind != nil:
		return "", rejection
	}
	resp, err = s.roundTrip(ctx, "", s3Request{method: http.MethodHead})
	if err != nil {
		return "", err
	}
	failure, region := s.readError(resp, "")
	switch {
	case region != "":
		return region, nil
	case failure.Retriable():
		return "", failure
	case s.endpoint.isGlobal(): // Amazon has no default
	case resp.StatusCode == http.StatusOK || rejection.Code == "AccessDenied" || rejection.Status == http.StatusNotImplemented:
		return globalRegion, nil
	case rejection.Status == http.StatusForbidden: // the credentials or the clock are wrong, which a region does not cure
		return "", rejection
	}
	rejection.Text = strings.TrimSpace(rejection.Text + " (" + errNoRegion.Error() + ")")
	return "", rejection
}
