//go:build integration

package retention

import (
	"reflect"
	"strings"
	"sync"
	"unsafe"

	"github.com/skeinmq/skein/internal/localdb"
)

const module = "github.com/skeinmq/skein/"

// census counts the product's objects by type, and the entries of their maps and slices by field. Unlike
// the size of the heap, it shows a leak of one entry a week, and names it. It does not see what only a
// closure or a goroutine's stack refers to. Nothing else may run while it walks.
type census struct {
	counts    usageCounts
	seen      map[reference]bool
	databases []*localdb.DB
}

type reference struct {
	address unsafe.Pointer
	typ     reflect.Type
}

func isProduct(pkg string) bool {
	isTestSupport := strings.HasSuffix(pkg, "test") || strings.HasSuffix(pkg, "/memnet") || strings.HasPrefix(pkg, module+"test/")
	return strings.HasPrefix(pkg, module) && !isTestSupport
}

// isNew reports whether a pointer, map or slice refers to something that has not been counted.
func (c *census) isNew(v reflect.Value) bool {
	r := reference{v.UnsafePointer(), v.Type()}
	if v.IsNil() || c.seen[r] {
		return false
	}
	c.seen[r] = true
	return true
}

// walk counts all that v refers to. The product's nearest field on the way to v is named field.
func (c *census) walk(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Interface:
		c.walk(v.Elem(), field)
	case reflect.Pointer:
		if !c.isNew(v) {
			return
		}
		if typ := v.Type().Elem(); isProduct(typ.PkgPath()) {
			c.counts["objects of "+typ.String()]++
		}
		c.walk(v.Elem(), field)
	case reflect.Map:
		if !c.isNew(v) {
			return
		}
		c.counts["entries of "+field] += int64(v.Len())
		for entry := v.MapRange(); entry.Next(); {
			c.walk(entry.Key(), field)
			c.walk(entry.Value(), field)
		}
	case reflect.Slice:
		isBuffer := v.Type().Elem().Kind() == reflect.Uint8
		if !isBuffer && c.isNew(v) {
			c.counts["entries of "+field] += int64(v.Len())
			c.walkElements(v, field)
		}
	case reflect.Array:
		c.walkElements(v, field)
	case reflect.Struct:
		c.walkStruct(v, field)
	}
}

func (c *census) walkElements(v reflect.Value, field string) {
	if isScalar := v.Type().Elem().Kind() < reflect.Array; isScalar {
		return
	}
	for i := range v.Len() {
		c.walk(v.Index(i), field)
	}
}

func (c *census) walkStruct(v reflect.Value, field string) {
	typ := v.Type()
	switch pkg := typ.PkgPath(); {
	case typ == reflect.TypeFor[localdb.DB]():
		c.databases = append(c.databases, (*localdb.DB)(v.Addr().UnsafePointer()))
	case typ == reflect.TypeFor[sync.Map]():
		for _, value := range (*sync.Map)(v.Addr().UnsafePointer()).Range {
			c.counts["entries of "+field]++
			c.walk(reflect.ValueOf(value), field)
		}
	case pkg == "sync/atomic" && strings.HasPrefix(typ.Name(), "Pointer["):
		target := typ.Field(0).Type.Elem().Elem() // the field's type is [0]*T
		c.walk(reflect.NewAt(target, v.FieldByName("v").UnsafePointer()), field)
	case isProduct(pkg):
		name, _, _ := strings.Cut(typ.String(), "[")
		for i := range typ.NumField() {
			if field := name + "." + typ.Field(i).Name; !hasLargeBound(field) {
				c.walk(v.Field(i), field)
			}
		}
	case pkg == "", pkg == "sync/atomic", pkg == "container/list":
		for i := range typ.NumField() {
			c.walk(v.Field(i), field)
		}
	}
}
