// Package recordjson parses the JSON record format of the HTTP API and the command line, and holds
// the JSON scanner that the parser is built on.
//
// The input is a sequence of JSON values separated by any white space. Each is a record, an
// envelope, or an array of those. A record is
//
//	{"key": K, "value": V, "text": true, "headers": H, "timestamp": T}
//
// and only the value is required:
//
//	K  a string, a number or boolean (stored as written), {"$base64": "..."} or null; "" is no key
//	V  {"$base64": "..."}, {"$text": "..."}, null, or any other JSON, which is stored as written;
//	   with "text": true a string is stored without its quotes
//	H  {"name": K, ...}, [["name", K], ...] or [{"key": "name", "value": K}, ...]
//	T  milliseconds since the epoch, or a string with a date and time
//
// An envelope is an object with a "records" or "values" array, as polls and reads return it. The
// fields that say where a record was stored are ignored, so consumed records can be produced again.
// Any other field is an error, and so is a repeated one, except inside V.
package recordjson
