package debug

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/cli"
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

// File is one file in a bundle.
type File struct {
	Name    string // a path within the bundle
	Content []byte
}

// BundleName returns the file name for a bundle created at now.
func BundleName(now time.Time) string {
	return "streambus-bundle-" + now.UTC().Format("20060102-150405") + ".tar.gz"
}

// WriteBundle writes files as a tar.gz. Items that could not be collected are listed in missing.txt.
func WriteBundle(w io.Writer, collected []File, missing []string, now time.Time) error {
	if len(missing) > 0 {
		collected = append(slices.Clip(collected), File{"missing.txt", []byte(strings.Join(missing, "\n") + "\n")})
	}
	zip := gzip.NewWriter(w)
	files := tar.NewWriter(zip)
	for _, f := range collected {
		if err := files.WriteHeader(&tar.Header{Name: "streambus-bundle/" + f.Name, Mode: 0o600, Size: int64(len(f.Content)), ModTime: now}); err != nil {
			return err
		}
		if _, err := files.Write(f.Content); err != nil {
			return err
		}
	}
	return errors.Join(files.Close(), zip.Close())
}

// Bundle requests a cluster's diagnostic files from a node, and writes them as a tar.gz. Kafka has no request for them, so this is the only
// function that uses the admin API. It authenticates with the target's user and certificate.
func Bundle(ctx context.Context, t cli.Target, o BundleOptions, w io.Writer) (*BundleResult, error) {
	bundle, err := collect(ctx, t, o)
	if err != nil {
		return nil, err
	}
	var files []File
	for _, f := range bundle.Files {
		content := []byte(f.Content)
		if f.ContentEncoding == "base64" {
			if content, err = base64.StdEncoding.DecodeString(f.Content); err != nil {
				return nil, fmt.Errorf("%s: %w", f.Name, err)
			}
		}
		files = append(files, File{f.Name, content})
	}
	result := &BundleResult{Files: len(files)}
	for _, e := range bundle.Errors {
		result.Warnings = append(result.Warnings, e.Message)
	}
	return result, WriteBundle(w, files, result.Warnings, time.Now())
}

func collect(ctx context.Context, t cli.Target, o BundleOptions) (*bundleResponse, error) {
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
	var bundle bundleResponse
	if err := json.NewDecoder(resp.Body).Decode(&bundle); err != nil {
		return nil, fmt.Errorf("%s is not a StreamBus admin listener: %s, %w", o.URL, resp.Status, err)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", bundle.Error.Name, bundle.Error.Message)
	}
	return &bundle, nil
}
