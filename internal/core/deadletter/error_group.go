package deadletter

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	noError       = "(no error given)"
	wildcard      = "*"
	maxGroupBytes = 200
)

// codeWords precede a number that tells errors apart, unlike an id or a duration.
var codeWords = []string{"code", "errno", "error", "http", "signal", "status", "statuscode", "status_code"}

// ErrorGroup returns what an error has in common with others of the same cause: its headline, with a
// wildcard for each id, number and email address. For example, "order 17: status 503 after 2.5s"
// becomes "order *: status 503 after *". The group of a group is that group.
func ErrorGroup(reason string) string {
	var group []byte
	previousWord := ""
	for rest := headline(reason); rest != ""; {
		piece, isWord := nextPiece(rest)
		rest = rest[len(piece):]
		if isWord && isVariable(piece, previousWord) {
			piece = wildcard
		}
		if isWord || piece == wildcard {
			previousWord = piece
		}
		if piece == wildcard {
			group = trimJoinedWildcard(group)
		}
		if len(group)+len(piece) > maxGroupBytes {
			if len(group) == 0 { // the error begins with one long word
				return ErrorGroup(strings.ToValidUTF8(piece[:maxGroupBytes], ""))
			}
			break
		}
		group = append(group, piece...)
	}
	if text := strings.TrimSpace(string(group)); text != "" {
		return text
	}
	return noError
}

// headline returns the line of an error that names its cause. Python's tracebacks end with it, and
// those of other languages begin with it.
func headline(reason string) string {
	first, rest, _ := strings.Cut(strings.TrimSpace(reason), "\n")
	if !strings.HasPrefix(first, "Traceback (") {
		return first
	}
	cause := first
	afterFrame := false
	for line := range strings.SplitSeq(rest, "\n") {
		isFrame := strings.HasPrefix(line, " ")
		if afterFrame && !isFrame && line != "" {
			cause = line // of chained exceptions, the last one
		}
		afterFrame = isFrame
	}
	return strings.TrimSpace(cause)
}

// nextPiece returns the word that text begins with, or else its first character. An email address is
// one word.
func nextPiece(text string) (piece string, isWord bool) {
	first, size := utf8.DecodeRuneInString(text)
	if !isWordRune(first) {
		return text[:size], false
	}
	address := prefixOf(text, func(r rune) bool { return isWordRune(r) || r == '.' || r == '+' || r == '@' })
	address = strings.TrimRight(address, ".+@")
	if strings.Contains(address, "@") {
		return address, true
	}
	return prefixOf(text, isWordRune), true
}

func prefixOf(text string, accepts func(rune) bool) string {
	return text[:len(text)-len(strings.TrimLeftFunc(text, accepts))]
}

// isWordRune omits the letters of scripts without spaces, where a word would be a whole sentence.
func isWordRune(r rune) bool {
	return unicode.IsLower(r) || unicode.IsUpper(r) || isDigit(r) || r == '_' || r == '-'
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

// isVariable reports whether a word is likely to differ between failures of the same cause.
func isVariable(word, previousWord string) bool {
	if strings.Contains(word, "@") {
		return true
	}
	if !strings.ContainsFunc(word, isDigit) {
		return false
	}
	isTypeName := strings.HasSuffix(word, "Error") || strings.HasSuffix(word, "Exception")
	isShortNumber := len(word) <= 3 && prefixOf(word, isDigit) == word
	isCode := isShortNumber && slices.Contains(codeWords, strings.ToLower(previousWord))
	return !isTypeName && !isCode
}

// trimJoinedWildcard removes a final wildcard that only punctuation follows, so that an address or a
// time becomes a single one.
func trimJoinedWildcard(group []byte) []byte {
	end := len(group)
	for end > 0 && strings.IndexByte(".:,/+", group[end-1]) >= 0 {
		end--
	}
	if end > 0 && group[end-1] == wildcard[0] {
		return group[:end-1]
	}
	return group
}
