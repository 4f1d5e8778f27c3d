// Prints the interface of a package as JSON, from its TypeScript declarations. library_interfaces.py compares two of them.
// Usage: node node_interface.mjs NODE_MODULES INDEX.d.ts...; each file gives one line.
//
// The result has an entry for each place that holds a value, such as "Queue/redrive/(0)/0/ids" for an option in the first
// parameter of a method's first overload. It lists the types of that value, and says whether the application supplies it.
import { createRequire } from 'node:module';
import path from 'node:path';

const [modules, ...files] = process.argv.slice(2);
const ts = createRequire(import.meta.url)(path.join(modules, 'typescript'));
const program = ts.createProgram(files, {
  strict: true, lib: ['lib.es2022.d.ts'], types: ['node'], typeRoots: [path.join(modules, '@types')],
});
const checker = program.getTypeChecker();

const isOwn = (symbol) => symbol?.declarations?.every((node) => !node.getSourceFile().fileName.includes('/node_modules/'));

/** Returns true for the package's interfaces and function types. Only their structure matters to an application. */
function isStructure(type) {
  return type.isIntersection() || (type.flags & ts.TypeFlags.Object && !type.isClass() && isOwn(type.symbol));
}

function describeMembers(places, place, type, isInput, outer) {
  for (const member of type.getProperties().filter((each) => isOwn(each) && !each.name.startsWith('#'))) {
    describe(places, `${place}/${member.name}`, checker.getTypeOfSymbol(member), isInput, outer);
  }
  [...type.getCallSignatures(), ...type.getConstructSignatures()].forEach((signature, overload) => {
    const call = `${place}/(${overload})`;
    describe(places, call, signature.getReturnType(), isInput, outer);
    signature.parameters.forEach((parameter, position) => {
      describe(places, `${call}/${position}`, checker.getTypeOfSymbol(parameter), !isInput, outer);
    });
  });
}

/** Adds a place and those within it. `outer` has the enclosing types, at which a recursive type ends. */
function describe(places, place, type, isInput, outer) {
  const { types } = places[place] ??= { is_input: isInput, types: [] };
  for (const option of type.isUnion() ? type.types : [type]) {
    const isGeneric = option.symbol && option.target?.typeParameters?.length;
    const name = isGeneric ? option.symbol.name : checker.typeToString(option);
    types.push(isStructure(option) ? 'object' : name);
    if (outer.includes(option)) continue;
    if (isStructure(option)) {
      // No application can implement a class with private fields, so a new member of one breaks none.
      if (option.getProperties().some((each) => each.name.startsWith('#'))) places[place].is_sealed = true;
      describeMembers(places, place, option, isInput, [...outer, option]);
    } else if (isGeneric && !name.match(/^(Buffer|Uint8Array)$/)) {
      describe(places, `${place}/<${name}>`, checker.getTypeArguments(option)[0], isInput, [...outer, option]);
    }
  }
}

for (const file of files) {
  const places = {};
  for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))) {
    const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
    places[exported.name] = { is_input: false, types: [] };
    if (symbol.flags & ts.SymbolFlags.Value) describe(places, exported.name, checker.getTypeOfSymbol(symbol), false, []);
    if (symbol.flags & ts.SymbolFlags.Class) {
      const instance = checker.getDeclaredTypeOfSymbol(symbol);
      describeMembers(places, exported.name, instance, false, []);
      for (let base = instance.getBaseTypes()[0]; base; base = base.getBaseTypes()?.[0]) {
        places[`${exported.name}/extends ${base.symbol.name}`] = { is_input: false, types: [] };
      }
    }
  }
  console.log(JSON.stringify(places));
}
