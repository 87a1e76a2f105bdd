//go:build !purego

#include "textflag.h"

// A checksum is the remainder of the message, as a polynomial, modulo P. Multiplying 16 bytes by
// x^2048 mod P therefore moves them 256 bytes on without changing it. Z0 to Z3 hold one block, which
// is moved onto the next and added to it. The CRC32 instruction then reduces the last block.

// FOLD sets z to z moved by one block, plus the 64 bytes at off(SI). 0x96 is a three-way XOR.
// The processor does not prefetch across pages by itself, and a prefetch never faults.
#define FOLD(z, off) \
	PREFETCHT0 (off+4096)(SI)   \
	VPCLMULQDQ $0x00, Z4, z, Z5 \
	VPCLMULQDQ $0x11, Z4, z, z  \
	VPTERNLOGQ $0x96, off(SI), Z5, z

// The multipliers of the first and second 8 bytes: x^(2048+31) and x^(2048-33) mod P, bit-reversed.
DATA multipliers<>+0(SB)/8, $0xdcb17aa4
DATA multipliers<>+8(SB)/8, $0xb9e02b86
GLOBL multipliers<>(SB), RODATA|NOPTR, $16

// func fold(crc uint32, b []byte) uint32
TEXT ·fold(SB), NOSPLIT, $256-36
	MOVL crc+0(FP), AX
	MOVQ b_base+8(FP), SI
	MOVQ b_len+16(FP), CX

	VBROADCASTI32X4 multipliers<>(SB), Z4
	VMOVD           AX, X0
	VPXORQ          (SI), Z0, Z0
	VMOVDQU64       64(SI), Z1
	VMOVDQU64       128(SI), Z2
	VMOVDQU64       192(SI), Z3
	SUBQ            $256, CX

block:
	ADDQ $256, SI
	FOLD(Z0, 0)
	FOLD(Z1, 64)
	FOLD(Z2, 128)
	FOLD(Z3, 192)
	SUBQ $256, CX
	JA   block

	VMOVDQU64 Z0, 0(SP)
	VMOVDQU64 Z1, 64(SP)
	VMOVDQU64 Z2, 128(SP)
	VMOVDQU64 Z3, 192(SP)
	VZEROUPPER
	XORL      AX, AX

reduce:
	CRC32Q (SP)(CX*1), AX
	ADDQ   $8, CX
	CMPQ   CX, $256
	JB     reduce

	MOVL AX, ret+32(FP)
	RET
