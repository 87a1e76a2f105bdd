package source

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/manifest"
)

// maxSelectionBytes bounds a list of names in a request. It and the digests fit into the 64 KiB
// that a source accepts.
const maxSelectionBytes = 24 << 10

// canExport reports whether the source serves manifest.ExportRequest.
func (s *Source) canExport(d *Description) bool {
	return s.http != nil && d.IsSupportedSkein()
}

// exportCopy is the link's copy of one part of the source's export (M15). The zero value is empty. A digest
// depends only on the content, so the copy stays usable whatever happens to the source or the selection.
type exportCopy struct {
	mu      wait.Mutex
	buckets [manifest.ExportBuckets]manifest.Bucket
}

// refresh returns all buckets of a part, or fails. fetch sends one request. The items must not be modified.
func (c *exportCopy) refresh(r manifest.ExportRequest, fetch func(manifest.ExportRequest) (*manifest.Export, error)) (*manifest.Export, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var previous *manifest.Export
	for r.From < manifest.ExportBuckets {
		r.Have = c.digests(r.From)
		page, err := fetch(r)
		if err != nil {
			return nil, err
		}
		err = c.store(r.From, page)
		if err != nil {
			return nil, err
		}
		if previous != nil && page.Coverage != previous.Coverage {
			return nil, errors.New("the source's topics or permissions changed between two pages of its export")
		}
		previous = page
		r.From = page.Next
	}
	all := c.buckets
	return &manifest.Export{Level: previous.Level, Buckets: all[:], Withheld: previous.Withheld}, nil
}

func (c *exportCopy) digests(from int) map[int]string {
	have := map[int]string{}
	for _, b := range c.buckets[from:] {
		if b.Digest != "" {
			have[b.Index] = b.Digest
		}
	}
	return have
}

// store keeps a page even if a later one fails, so that the next attempt gets further.
func (c *exportCopy) store(from int, page *manifest.Export) error {
	if page.Next <= from || page.Next > manifest.ExportBuckets {
		return errors.New("the response is no page of an export")
	}
	for _, b := range page.Buckets {
		if b.Index < from || b.Index >= page.Next {
			return fmt.Errorf("the response has the unexpected bucket %d", b.Index)
		}
		c.buckets[b.Index] = b
	}
	return nil
}

// export returns a part of the source's metadata. It may have more than r selects.
func (s *Source) export(ctx context.Context, c *exportCopy, r manifest.ExportRequest) (*manifest.Export, error) {
	r.Topics = selection(r.Topics)
	return c.refresh(r, func(r manifest.ExportRequest) (*manifest.Export, error) {
		page := new(manifest.Export)
		return page, s.call(ctx, http.MethodPost, "/v1/standby/export", r, page)
	})
}

// selection returns names if they fit into a request, and otherwise the list that selects everything.
func selection(names []string) []string {
	if len(splitNames(names, maxSelectionBytes)) > 1 {
		return nil
	}
	return names
}

// splitNames divides names into lists of up to maxBytes in JSON, if they need no escapes.
func splitNames(names []string, maxBytes int) (lists [][]string) {
	size := 0
	for _, name := range names {
		nameBytes := len(name) + len(`"",`)
		size += nameBytes
		if len(lists) == 0 || size > maxBytes {
			lists = append(lists, nil)
			size = nameBytes
		}
		last := len(lists) - 1
		lists[last] = append(lists[last], name)
	}
	return lists
}
