package controller

import "github.com/streambus/streambus/kafkaproto"

// AddCatalogKey publishes the public key with which a broker signs tokens of the Iceberg catalog, and removes the expired keys. The
// result is nil.
type AddCatalogKey struct {
	ID      string // random
	Key     string // Ed25519, in hex
	Expires int64  // in Unix milliseconds
}

func (AddCatalogKey) command() {}

func (c AddCatalogKey) decide(d *decision) {
	for id := range d.img.ConfigNames(catalogKeysConfig) {
		if _, expires := CatalogKey(d.img, id); expires <= d.now.UnixMilli() {
			d.emit(catalogKeyField.remove(id))
			d.emit(catalogKeyExpiresField.remove(id))
		}
	}
	d.emit(catalogKeyField.set(c.ID, c.Key))
	d.emit(catalogKeyExpiresField.set(c.ID, kafkaproto.Timestamp(c.Expires)))
}

func (c *AddCatalogKey) code(w *coder) {
	w.str(&c.ID)
	w.str(&c.Key)
	w.int64(&c.Expires)
}

// CatalogKey returns the values of an AddCatalogKey, or zero values for an unknown ID.
func CatalogKey(img *Image, id string) (key string, expires int64) {
	return catalogKeyField.get(img, id), int64(catalogKeyExpiresField.get(img, id))
}
