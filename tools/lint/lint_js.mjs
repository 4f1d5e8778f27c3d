/**
 * Runs eslint and the TypeScript type checker on JavaScript and TypeScript files.
 *
 * Usage: lint_js.mjs PACKAGES FILE...
 *
 * PACKAGES is the folder in which tools/setup.sh installed the npm packages. All files except tests need JSDoc types.
 * Each finding is printed as "file:line: text", and the exit code is 1 if there are any.
 */
import { createRequire } from 'node:module';
import path from 'node:path';
import process from 'node:process';

const [packages, ...names] = process.argv.slice(2);
const load = createRequire(path.resolve(packages, 'package.json'));
const { ESLint } = load('eslint');
const js = load('@eslint/js');
const globals = load('globals');
/** @type {typeof import('typescript')} */
const ts = load('typescript');

const MARKUP = 'what users store is shown as text: use textContent, or h() of dom.js';

/**
 * Returns true for every file that is not a test.
 * @param {string} name
 */
const isSource = (name) => !name.startsWith('tests/') && !/(^|\/)test_|_test\./.test(name);

// Types come from PACKAGES and from the library's source, so that nothing else has to be installed or built first.
const resolution = {
  typeRoots: [path.resolve(packages, 'node_modules/@types')],
  paths: { synaxis: [path.resolve('clients/node/src/index.ts')], '*': [path.resolve(packages, 'node_modules/*')] },
};

/**
 * Returns the program that a tsconfig.json describes.
 * @param {string} file
 */
function projectOf(file) {
  const { config: json, error } = ts.readConfigFile(file, ts.sys.readFile);
  const { fileNames, options, errors } = ts.parseJsonConfigFileContent(json, ts.sys, path.dirname(file));
  return ts.createProgram({ rootNames: fileNames, options: { ...options, ...resolution }, configFileParsingDiagnostics: error ? [error] : errors });
}

const typescript = names.filter((name) => name.endsWith('.ts'));
const configFiles = typescript.map((name) => ts.findConfigFile(path.resolve(name, '..'), ts.sys.fileExists) ?? '');
const projects = [...new Set(configFiles)].filter(Boolean).map(projectOf);
// These files belong to no project, so they get only the rules that need no types.
const loose = typescript.filter((_, i) => !configFiles[i]);

/** Returns eslint's settings for TypeScript. */
function typescriptConfig() {
  return load('eslint/config').defineConfig({
    files: ['**/*.ts'],
    extends: [load('typescript-eslint').configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { programs: projects } },
    rules: { '@typescript-eslint/explicit-function-return-type': ['error', { allowExpressions: true }], 'max-len': ['error', 120] },
  }, loose.map((name) => ({
    files: [name],
    extends: [load('typescript-eslint').configs.disableTypeChecked],
    languageOptions: { parserOptions: { programs: null } },
    rules: { 'max-len': 'off' },
  })));
}

const config = [
  js.configs.recommended,
  {
    languageOptions: { ecmaVersion: 2023, sourceType: 'module', globals: globals.nodeBuiltin },
    rules: { 'no-var': 'error', 'prefer-const': 'error', eqeqeq: 'error', 'no-shadow': 'error', 'no-implicit-coercion': 'error', 'max-lines-per-function': ['error', 70] },
  },
  {
    files: ['src/**'],
    languageOptions: { globals: globals.browser },
    rules: {
      'no-eval': 'error',
      'no-implied-eval': 'error',
      'no-new-func': 'error',
      'no-restricted-properties': ['error', ...['innerHTML', 'outerHTML', 'insertAdjacentHTML', 'setHTMLUnsafe', 'createContextualFragment', 'write'].map((property) => ({ property, message: MARKUP }))],
    },
  },
  { files: ['tests/**'], languageOptions: { globals: globals.browser } }, // some test functions run in the browser
  ...(typescript.length ? typescriptConfig() : []),
];

/** Returns eslint's findings. */
async function style() {
  const eslint = new ESLint({ cwd: process.cwd(), overrideConfigFile: true, overrideConfig: config, ignore: false });
  const results = await eslint.lintFiles(names);
  return results.flatMap((/** @type {import('eslint').ESLint.LintResult} */ result) =>
    result.messages.map(({ line, message, ruleId }) => `${path.relative('.', result.filePath)}:${line ?? 1}: ${message} [${ruleId ?? 'syntax'}]`),
  );
}

/**
 * Type-checks the files with these TypeScript libraries and @types packages, and returns the findings.
 * @param {string[]} files
 * @param {string[]} lib
 * @param {string[]} types
 */
function typesOf(files, lib, types) {
  if (!files.length) {
    return [];
  }
  const program = ts.createProgram(files, {
    allowJs: true, checkJs: true, noEmit: true, strict: true, target: ts.ScriptTarget.ES2022, module: ts.ModuleKind.ES2022, moduleResolution: ts.ModuleResolutionKind.Bundler,
    lib: lib.map((name) => `lib.${name}.d.ts`), types, skipLibCheck: true, ...resolution,
  });
  return findingsOf(program);
}

/**
 * Returns the type checker's findings.
 * @param {import('typescript').Program} program
 */
function findingsOf(program) {
  return ts.getPreEmitDiagnostics(program).flatMap(({ file, start, messageText, code }) => {
    const place = file ? `${path.relative('.', file.fileName)}:${file.getLineAndCharacterOfPosition(start ?? 0).line + 1}` : `${program.getRootFileNames()[0]}:1`;
    return [`${place}: ${ts.flattenDiagnosticMessageText(messageText, ' ')} [TS${code}]`];
  });
}

const sources = names.filter((name) => isSource(name) && (!typescript.includes(name) || loose.includes(name)));
const found = [
  ...(await style()),
  ...projects.flatMap(findingsOf),
  ...typesOf(sources.filter((name) => name.startsWith('src/')), ['es2023', 'dom', 'dom.iterable'], []),
  ...typesOf(sources.filter((name) => !name.startsWith('src/')), ['es2023'], ['node']),
];
process.stdout.write(found.map((line) => `${line}\n`).join(''));
process.exitCode = found.length ? 1 : 0;
