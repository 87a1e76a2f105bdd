// Package retention tests what retention keeps and frees: at every limit on space, with wrong clocks, and for a year.
package retention
