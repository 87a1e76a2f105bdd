// Compiles a program that wraps and fakes each public method of a released Client, against the
// installed package. The argument is that release's src/index.ts, from which the methods are read.
// It prints each error as "METHOD: MESSAGE".

import { writeFileSync } from "node:fs";
import ts from "typescript";

const releasedIndex = process.argv[2] ?? "";
const PROGRAM = "doubles.generated.ts";
const OPTIONS = { strict: true, noEmit: true, skipLibCheck: true, module: ts.ModuleKind.NodeNext, types: [] };
const MAX_OVERLOADS = 3;

const PRELUDE = [
  `import type { Client as Released } from ${JSON.stringify(releasedIndex.replace(/ts$/, "js"))};`,
  `import type { Client } from "skeinmq";`,
  `declare const released: Released, client: Client;`,
  `type Overloads<F> = F extends { (...a: infer A): unknown; (...a: infer B): unknown; (...a: infer C): unknown } ? [A, B, C] : never;`,
];

/** Returns the signatures of the released Client's methods, by name. */
function releasedMethods() {
  const program = ts.createProgram([releasedIndex], OPTIONS);
  const checker = program.getTypeChecker();
  const source = program.getSourceFile(releasedIndex);
  const index = source && checker.getSymbolAtLocation(source);
  const exported = index && checker.tryGetMemberInModuleExports("Client", index);
  if (!exported) throw new Error(`${releasedIndex} exports no Client`);
  const members = checker.getDeclaredTypeOfSymbol(checker.getAliasedSymbol(exported)).getProperties();
  return members
    .filter(({ name }) => !name.startsWith("#"))
    .map((member) => ({ name: member.name, signatures: checker.getTypeOfSymbol(member).getCallSignatures() }));
}

/**
 * Returns the statements that depend on a method's types. Merely assigning one method to the other
 * would not do, because the compiler compares the parameters of methods in both directions.
 * @param {string} name
 * @param {readonly ts.Signature[]} signatures
 */
function doublesOf(name, signatures) {
  if (signatures.length === 0 || signatures.length > MAX_OVERLOADS) throw new Error(`cannot fake ${name}`);
  const count = Math.max(...signatures.map(({ parameters }) => parameters.length));
  const args = Array.from({ length: count }, (_, i) => `a${i}`);
  const method = `Client["${name}"]`;
  const wrapper = `(...[${args}]: Parameters<${method}>): ReturnType<${method}> => released.${name}(${args})`;
  if (signatures.length === 1) {
    return [
      `const caller: Pick<Released, "${name}"> = { ${name}: (${args}) => client.${name}(${args}) }`,
      `const fake: Pick<Client, "${name}"> = { ${name}: (${args}) => released.${name}(${args}) }`,
      `const wrapper = ${wrapper}`,
    ];
  }
  // A caller uses one overload, but a fake gets the arguments of any.
  const overloads = `Overloads<Released["${name}"]>`;
  const result = `ReturnType<Released["${name}"]>`;
  const anyArgs = args.map((arg, i) => `${arg}: ${overloads}[number][${i}]`);
  return [
    ...[0, 1, 2].map((i) => `const caller = (...args: ${overloads}[${i}]): ${result} => client.${name}(...args)`),
    `let handle!: (${anyArgs}) => ${result}; const fake: Pick<Client, "${name}"> = { ${name}: (${args}) => handle(${args}) }`,
    `const wrapper = ${wrapper}`,
  ];
}

const lines = PRELUDE.map((text) => ({ name: "prelude", text }));
for (const { name, signatures } of releasedMethods()) {
  for (const statement of doublesOf(name, signatures)) lines.push({ name, text: `{ ${statement} }` });
}
if (!lines.some(({ name }) => name === "produce")) throw new Error("found no methods");
writeFileSync(PROGRAM, lines.map(({ text }) => text).join("\n"));

const program = ts.createProgram([PROGRAM], OPTIONS);
for (const { file, start = 0, messageText } of ts.getPreEmitDiagnostics(program, program.getSourceFile(PROGRAM))) {
  const line = file && lines[file.getLineAndCharacterOfPosition(start).line];
  console.log(`${line?.name ?? "options"}: ${ts.flattenDiagnosticMessageText(messageText, "").replace(/\s+/g, " ")}`);
}
