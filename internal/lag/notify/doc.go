// Package notify sends alerts when consumer groups fall behind and when they recover.
//
// An incident lasts from the first evaluation in which a group is not OK to the first in which it
// is OK again. A [Route] selects groups and decides, without a clock or I/O, when a message is due.
// Messages are rendered by text/template with Burrow's data and functions.
package notify
