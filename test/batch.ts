/* Runs the named test files in one process, which loads tap and the sources once. */
for (const file of process.argv.slice(2)) await import(`./${file}.test.js`);

export {};
