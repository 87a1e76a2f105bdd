// Package libraries tests the Python and TypeScript packages in clients/, and clients that stock
// generators derive from the OpenAPI document, against real brokers. It needs the build tag cluster.
package libraries
