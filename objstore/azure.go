package objstore

import (
	"cmp"
	"context"
	"crypto/md5"
	"errors"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/streambus/streambus/internal/system/env"
)

// azureStore is the backend for Azure Blob Storage. Objects are block blobs, each written by one Put Blob request.
// docs/object-stores.md lists the credential sources.
type azureStore struct {
	c          *container.Client
	encryption *blob.CPKScopeInfo // may be nil
}

func openAzure(name string, options url.Values, _ env.Clock) (backend, error) {
	c, err := azureClient(name, options)
	if err != nil {
		return nil, err
	}
	a := &azureStore{c: c}
	if scope := options.Get("encryption-scope"); scope != "" {
		a.encryption = &blob.CPKScopeInfo{EncryptionScope: &scope}
	}
	return a, nil
}

func azureClient(name string, options url.Values) (*container.Client, error) {
	o := &container.ClientOptions{ClientOptions: azcore.ClientOptions{
		Transport: &http.Client{Transport: newTransport()},
		Retry:     policy.RetryOptions{MaxRetries: -1}, // Store retries
	}}
	if s := os.Getenv("AZURE_STORAGE_CONNECTION_STRING"); s != "" && !options.Has("account") && !options.Has("endpoint") {
		c, err := container.NewClientFromConnectionString(s, name, o)
		if err != nil {
			return nil, errors.New("AZURE_STORAGE_CONNECTION_STRING is malformed")
		}
		return c, nil
	}
	account := cmp.Or(options.Get("account"), os.Getenv("AZURE_STORAGE_ACCOUNT"))
	if account == "" {
		return nil, errors.New("the storage account is missing: set the option account, or AZURE_STORAGE_ACCOUNT")
	}
	endpoint := cmp.Or(options.Get("endpoint"), "https://"+account+".blob.core.windows.net")
	address := strings.TrimRight(endpoint, "/") + "/" + name
	if key := os.Getenv("AZURE_STORAGE_KEY"); key != "" {
		shared, err := container.NewSharedKeyCredential(account, key)
		if err != nil {
			return nil, errors.New("AZURE_STORAGE_KEY is not base64")
		}
		return container.NewClientWithSharedKeyCredential(address, shared, o)
	}
	if sas := os.Getenv("AZURE_STORAGE_SAS_TOKEN"); sas != "" {
		return container.NewClientWithNoCredential(address+"?"+strings.TrimPrefix(sas, "?"), o)
	}
	chain, err := azidentity.NewDefaultAzureCredential(nil)
	if err != nil {
		return nil, err
	}
	return container.NewClient(address, chain, o)
}

func azureError(err error) error {
	var r *azcore.ResponseError
	if !errors.As(err, &r) {
		return transportError(err)
	}
	e := responseError(r.StatusCode, r.ErrorCode, "")
	if r.ErrorCode == "BlobAlreadyExists" {
		e.kind = ErrConflict
	}
	return e
}

func (a *azureStore) put(ctx context.Context, name string, content Content, replaces Version) (Version, error) {
	sum, err := checksum(md5.New(), content)
	if err != nil {
		return "", err
	}
	condition := &blob.ModifiedAccessConditions{}
	if replaces == Absent {
		any := azcore.ETagAny
		condition.IfNoneMatch = &any
	} else if replaces != Any {
		tag := azcore.ETag(replaces)
		condition.IfMatch = &tag
	}
	body := struct {
		io.ReadSeeker
		io.Closer
	}{io.NewSectionReader(content, 0, content.Size()), io.NopCloser(nil)}
	resp, err := a.c.NewBlockBlobClient(name).Upload(ctx, body, &blockblob.UploadOptions{
		AccessConditions:        &blob.AccessConditions{ModifiedAccessConditions: condition},
		CPKScopeInfo:            a.encryption,
		TransactionalValidation: blob.TransferValidationTypeMD5(sum),
	})
	if err != nil {
		return "", replaced(azureError(err), "BlobNotFound")
	}
	return azureVersion(resp.ETag), nil
}

func azureVersion(tag *azcore.ETag) Version {
	if tag == nil {
		return Absent
	}
	return Version(*tag)
}

func (a *azureStore) get(ctx context.Context, name string, from, length int64, is Version) (Object, io.ReadCloser, error) {
	o := &blob.DownloadStreamOptions{Range: blob.HTTPRange{Offset: from, Count: max(length, 0)}}
	if is != Absent {
		tag := azcore.ETag(is)
		o.AccessConditions = &blob.AccessConditions{ModifiedAccessConditions: &blob.ModifiedAccessConditions{IfMatch: &tag}}
	}
	resp, err := a.c.NewBlobClient(name).DownloadStream(ctx, o)
	if err != nil {
		return Object{}, nil, azureError(err)
	}
	h := http.Header{}
	if resp.ContentRange != nil {
		h.Set("Content-Range", *resp.ContentRange)
	}
	sent := int64(-1)
	if resp.ContentLength != nil {
		sent = *resp.ContentLength
	}
	return Object{Size: wholeSize(h, from, sent), Version: azureVersion(resp.ETag)}, resp.Body, nil
}

func (a *azureStore) list(ctx context.Context, at cursor) (page, error) {
	pageSize := int32(maxPageSize)
	o := &container.ListBlobsFlatOptions{Prefix: &at.prefix, MaxResults: &pageSize, Include: container.ListBlobsInclude{Metadata: true}}
	o.ResponseFormat = container.StorageResponseFormatXML // azblob announces that its default will change
	if at.after != "" {
		o.StartFrom = &at.after
	}
	if at.token != "" {
		o.Marker = &at.token
	}
	resp, err := a.c.NewListBlobsFlatPager(o).NextPage(ctx)
	if err != nil {
		return page{}, azureError(err)
	}
	var result page
	for _, b := range resp.Segment.BlobItems {
		if isAzureDirectory(b) {
			continue
		}
		found := Object{Name: *b.Name}
		if p := b.Properties; p != nil && p.ContentLength != nil && p.LastModified != nil {
			found.Size, found.Modified = *p.ContentLength, *p.LastModified
			found.Archived = p.AccessTier != nil && *p.AccessTier == container.AccessTierArchive
		}
		result.objects = append(result.objects, found)
	}
	if resp.NextMarker != nil {
		result.next = at.resume(*resp.NextMarker)
	}
	return result, nil
}

// isAzureDirectory recognizes the directories that an account with a hierarchical namespace lists as blobs.
func isAzureDirectory(b *container.BlobItem) bool {
	for key, value := range b.Metadata {
		if strings.EqualFold(key, "hdi_isfolder") && value != nil && strings.EqualFold(*value, "true") {
			return true
		}
	}
	return false
}

func (a *azureStore) delete(ctx context.Context, name string) error {
	if _, err := a.c.NewBlobClient(name).Delete(ctx, nil); err != nil {
		return azureError(err)
	}
	return nil
}
