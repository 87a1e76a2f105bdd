// Package schemas tests the schema registry with the clients and serializers of other projects.
package schemas
