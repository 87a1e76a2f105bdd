package topology

import (
	"encoding/base64"
	"slices"
	"strings"

	"github.com/google/uuid"
)

// FormerIDsConfig is the topic config in which a link reads TopicImport.Lineage.
const FormerIDsConfig = "skein.former.ids"

// maxFormerIDs is how many restores and links a topic remembers.
const maxFormerIDs = 32

// SourceUUID returns SourceID, which a link stores in Kafka's spelling, or zero if there is none.
func (i TopicImport) SourceUUID() uuid.UUID {
	id, err := uuid.Parse(i.SourceID)
	if err == nil {
		return id
	}
	raw, err := base64.StdEncoding.DecodeString(i.SourceID)
	if err != nil || len(raw) != len(id) {
		return uuid.Nil
	}
	return uuid.UUID(raw)
}

// Lineage returns the IDs that the topic had in other clusters, newest first and separated by spaces.
// It becomes the FormerIDs of the next copy.
func (i TopicImport) Lineage() string {
	ids := strings.Fields(i.FormerIDs)
	source := i.SourceUUID()
	if source != uuid.Nil {
		ids = slices.Insert(ids, 0, source.String())
	}
	return strings.Join(ids[:min(len(ids), maxFormerIDs)], " ")
}

// HasOffsetsOf reports whether t is the topic with an ID, or a copy of it. Restores and links keep
// offsets, unlike deleting a topic and creating it again.
func (t *Topic) HasOffsetsOf(id string) bool {
	return id == t.ID.String() || slices.Contains(strings.Fields(t.Import.Lineage()), id)
}
