package debug

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/bundle"
	"github.com/streambus/streambus/admin/operations"
)

// BundleOptions configure the collection of a support bundle.
type BundleOptions struct {
	URL     string // of any node's admin listener
	Profile time.Duration
}

// BundleResult summarizes a bundle.
type BundleResult struct {
	Files    int
	Warnings []string // collection errors
}

// bundleResponse is CollectBundleResponse as JSON, or an error.
type bundleResponse struct {
	Files []struct {
		Name, Content   string
		ContentEncoding string // base64, or empty for text
	}
	Errors []struct{ Message string }
	Error  struct{ Name, Message string }
}

// Bundle requests a cluster's diagnostic files from a node, and writes them as a tar.gz. Kafka has no request for them, so this is the only
// function that uses the admin API. It authenticates with the target's user and certificate.
func Bundle(ctx context.Context, t operations.Target, o BundleOptions, w io.Writer) (*BundleResult, error) {
	collected, err := collect(ctx, t, o)
	if err != nil {
		return nil, err
	}
	var files []bundle.File
	for _, f := range collected.Files {
		content := []byte(f.Content)
		if f.ContentEncoding == "base64" {
			if content, err = base64.StdEncoding.DecodeString(f.Content); err != nil {
				return nil, fmt.Errorf("%s: %w", f.Name, err)
			}
		}
		files = append(files, bundle.File{Name: f.Name, Content: content})
	}
	result := &BundleResult{Files: len(files)}
	for _, e := range collected.Errors {
		result.Warnings = append(result.Warnings, e.Message)
	}
	return result, bundle.Write(w, files, result.Warnings, time.Now())
}

func collect(ctx context.Context, t operations.Target, o BundleOptions) (*bundleResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, t.Timeout+o.Profile)
	defer cancel()
	address := strings.TrimSuffix(o.URL, "/") + "/v1/bundle?profileSeconds=" + strconv.Itoa(int(o.Profile/time.Second))
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	if bearer := strings.EqualFold(t.SASL.Mechanism, "OAUTHBEARER"); bearer || t.SASL.User != "" && !t.SASL.UsesKerberos() {
		password, err := t.SASL.ReadPassword()
		if err != nil {
			return nil, err
		}
		if bearer {
			req.Header.Set("Authorization", "Bearer "+password)
		} else {
			req.SetBasicAuth(t.SASL.User, password)
		}
	}
	tls, err := t.TLS.Config()
	if err != nil {
		return nil, err
	}
	if t.TLSForHost != nil {
		tls = t.TLSForHost(req.URL.Hostname())
	}
	client := http.Client{Transport: &http.Transport{TLSClientConfig: tls, Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("calling the admin listener (--admin): %w", err)
	}
	defer resp.Body.Close()
	var collected bundleResponse
	if err := json.NewDecoder(resp.Body).Decode(&collected); err != nil {
		return nil, fmt.Errorf("%s is not a StreamBus admin listener: %s, %w", o.URL, resp.Status, err)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", collected.Error.Name, collected.Error.Message)
	}
	return &collected, nil
}
