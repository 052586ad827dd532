package objstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"

	"github.com/streambus/streambus/internal/textfile"
)

// awsChain loads AWS credentials from the first source that is configured: the environment, the shared profile, or the role of the pod, container
// or instance. A configured source that fails is an error. minio's own chain would discard that error and continue with another identity.
type awsChain struct {
	client *http.Client
	region string
}

func (a awsChain) load(ctx context.Context) (credentials.Value, time.Time, error) {
	v, err := a.fromEnvironment(ctx)
	if err != nil {
		v, err = a.fromProfile(ctx, cmp.Or(os.Getenv("AWS_PROFILE"), "default"), nil)
	}
	if errors.Is(err, errEmptyProfile) {
		v, err = a.fromPlatform(ctx)
	}
	return v, v.Expiration, err
}

func (a awsChain) retrieve(ctx context.Context, source string, p credentials.Provider) (credentials.Value, error) {
	v, err := p.RetrieveWithCredContext(&credentials.CredContext{Client: a.client, Context: ctx})
	if err != nil {
		return v, fmt.Errorf("%s: %w", source, err)
	}
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		return v, fmt.Errorf("%s: no access key", source)
	}
	return v, nil
}

func (a awsChain) fromEnvironment(ctx context.Context) (credentials.Value, error) {
	return a.retrieve(ctx, "environment", &credentials.EnvAWS{})
}

// fromPlatform loads the role of the pod, container or instance.
func (a awsChain) fromPlatform(ctx context.Context) (credentials.Value, error) {
	const unconfigured = "no AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, profile, web identity or container role is configured"
	switch {
	case os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "":
		return a.retrieve(ctx, "web identity for role "+os.Getenv("AWS_ROLE_ARN"), &credentials.IAM{Endpoint: a.stsEndpoint()})
	case os.Getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") != "" || os.Getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI") != "":
		return a.retrieve(ctx, "container role", &credentials.IAM{})
	case strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true"):
		return credentials.Value{}, errors.New(unconfigured + ", and AWS_EC2_METADATA_DISABLED is true")
	}
	endpoint := strings.TrimRight(os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"), "/")
	return a.retrieve(ctx, unconfigured+"; instance role", &credentials.IAM{Endpoint: endpoint})
}

func (a awsChain) stsEndpoint() string {
	switch endpoint := os.Getenv("AWS_ENDPOINT_URL_STS"); {
	case endpoint != "":
		return endpoint
	case a.region == "":
		return credentials.DefaultSTSRoleEndpoint
	}
	return "https://" + awsHost("sts", a.region)
}

var errEmptyProfile = errors.New("the profile has no credentials")

// fromProfile loads the credentials of a shared profile. referrers are the profiles whose source_profile led to it.
func (a awsChain) fromProfile(ctx context.Context, name string, referrers []string) (credentials.Value, error) {
	source := "profile " + strconv.Quote(name)
	p, err := readProfile(name)
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%s: %w", source, err)
	}
	// As in the AWS SDKs, the keys of a source profile take precedence over its role. That lets a profile be its own source.
	isSource := len(referrers) > 0
	if p["role_arn"] == "" || isSource && p["aws_access_key_id"] != "" {
		if !isSource && cmp.Or(p["aws_access_key_id"], p["credential_process"], p["sso_session"], p["sso_start_url"]) == "" {
			return credentials.Value{}, errEmptyProfile
		}
		return a.retrieve(ctx, source, &credentials.FileAWSCredentials{Profile: name})
	}
	if slices.Contains(referrers, name) {
		return credentials.Value{}, fmt.Errorf("%s: source_profile forms a cycle", source)
	}
	role, err := a.roleProvider(ctx, p, append(referrers, name))
	if err != nil {
		return credentials.Value{}, fmt.Errorf("%s: %w", source, err)
	}
	return a.retrieve(ctx, source+": assuming role "+p["role_arn"], role)
}

// roleProvider returns the STS request for a profile with role_arn.
func (a awsChain) roleProvider(ctx context.Context, p map[string]string, referrers []string) (credentials.Provider, error) {
	seconds, err := strconv.Atoi(cmp.Or(p["duration_seconds"], "3600"))
	if err != nil {
		return nil, fmt.Errorf("duration_seconds: %w", err)
	}
	var base credentials.Value
	switch source := p["credential_source"]; {
	case p["mfa_serial"] != "":
		return nil, errors.New("mfa_serial is not supported")
	case p["web_identity_token_file"] != "":
		return &credentials.STSWebIdentity{STSEndpoint: a.stsEndpoint(), RoleARN: p["role_arn"], GetWebIDTokenExpiry: func() (*credentials.WebIdentityToken, error) {
			token, err := textfile.Read(os.ReadFile, p["web_identity_token_file"])
			return &credentials.WebIdentityToken{Token: string(token), Expiry: seconds}, err
		}}, nil
	case p["source_profile"] != "":
		base, err = a.fromProfile(ctx, p["source_profile"], referrers)
	case source == "Ec2InstanceMetadata" || source == "EcsContainer":
		base, err = a.fromPlatform(ctx)
	default:
		return nil, errors.New("role_arn requires source_profile, web_identity_token_file, or credential_source Ec2InstanceMetadata or EcsContainer")
	}
	if err != nil {
		return nil, err
	}
	return a.assumeRole(base, AWSIdentity{RoleARN: p["role_arn"], SessionName: p["role_session_name"], ExternalID: p["external_id"]}, seconds), nil
}

// readProfile merges a profile's sections of the shared config and credentials files. Only the default profile may be absent.
func readProfile(name string) (map[string]string, error) {
	profile := map[string]string{}
	found := name == "default"
	home, _ := os.UserHomeDir() // a container may have none
	for _, f := range []struct{ variable, base string }{{"AWS_CONFIG_FILE", "config"}, {"AWS_SHARED_CREDENTIALS_FILE", "credentials"}} {
		explicit := os.Getenv(f.variable)
		path := cmp.Or(explicit, filepath.Join("/", home, ".aws", f.base))
		data, err := textfile.Read(os.ReadFile, path)
		if err != nil {
			if explicit == "" || errors.Is(err, fs.ErrNotExist) { // a service's home directory is often inaccessible
				continue
			}
			return nil, err
		}
		file, err := ini.Load(data)
		if err != nil {
			return nil, fmt.Errorf("%s is not a valid INI file", path) // the parser's error quotes the line, which may hold a secret
		}
		for _, title := range []string{name, "profile " + name} {
			if section, err := file.GetSection(title); err == nil {
				maps.Copy(profile, section.KeysHash())
				found = true
			}
		}
	}
	if !found {
		return nil, errors.New("not found in the shared config and credentials files")
	}
	return profile, nil
}
