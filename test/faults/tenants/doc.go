// Package tenants checks that one tenant's load cannot deny service to another. Each load is a
// test, which asserts service, and a benchmark, which also reports the brokers' peak memory.
package tenants
