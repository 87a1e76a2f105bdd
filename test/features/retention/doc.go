// Package retention tests what retention keeps and frees: at every limit on space, and with wrong clocks.
package retention
