import { defaultKeymap, history, historyKeymap } from '@codemirror/commands';
import { json } from '@codemirror/lang-json';
import { yaml } from '@codemirror/lang-yaml';
import { bracketMatching, HighlightStyle, syntaxHighlighting } from '@codemirror/language';
import { unifiedMergeView } from '@codemirror/merge';
import { search, searchKeymap } from '@codemirror/search';
import { Compartment, EditorState, type Extension, Text } from '@codemirror/state';
import { EditorView, highlightSpecialChars, keymap, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { languageOf, lineSeparatorOf } from '../model/value-text.js';

/*
 * CodeMirror lives in a shadow root. There it installs its styles as a constructed style sheet; in the document it would insert a
 * <style> element, which the Content-Security-Policy forbids. The colours are the page's variables, which a shadow root inherits.
 */

interface Props {
  readonly label: string;
  readonly text: string;
  /** Shows how `text` differs from this one. */
  readonly original?: string;
  /** Lines are not wrapped, numbered or coloured. */
  readonly isHex?: boolean;
  /** Absent: the text is read-only. */
  readonly onChange?: ((text: string) => void) | undefined;
  /** Called for Ctrl+Enter. */
  readonly onSave?: (() => void) | undefined;
}

export function Code(props: Props) {
  const { text, original, isHex, onChange } = props;
  const host = useRef<HTMLDivElement>(null);
  const editor = useRef<EditorView>(undefined);
  const newest = useRef(props);
  newest.current = props;
  const isReadOnly = onChange === undefined;
  useLayoutEffect(() => {
    const root = host.current?.shadowRoot ?? host.current?.attachShadow({ mode: 'open' });
    if (root === undefined) return;
    const view = new EditorView({ root, parent: root, state: stateOf(() => newest.current) });
    editor.current = view;
    return () => view.destroy();
  }, [original, isHex, isReadOnly]);
  const language = isHex ? 'text' : languageOf(text);
  useLayoutEffect(() => {
    const view = editor.current;
    // The text was replaced from outside: by another client, a file, or a button.
    if (view !== undefined && view.state.sliceDoc() !== text) {
      view.setState(stateOf(() => newest.current));
    }
  }, [text]);
  useLayoutEffect(() => {
    editor.current?.dispatch({ effects: languageSlot.reconfigure(languages[language]) });
  }, [language]);
  return <div ref={host} class={isReadOnly ? 'code read-only' : 'code'} />;
}

const languages = { json: json(), yaml: yaml(), text: [] };
const languageSlot = new Compartment();

function stateOf(props: () => Props): EditorState {
  const { label, text, original, isHex, onChange } = props();
  // Without a fixed separator CodeMirror would turn every CR and CRLF into LF.
  const separator = original === undefined ? lineSeparatorOf(text) : '\n';
  const save = (): boolean => {
    props().onSave?.();
    return true;
  };
  const extensions: Extension = [
    EditorState.lineSeparator.of(separator),
    EditorView.clipboardInputFilter.of((pasted) => pasted.replace(/\r?\n/g, separator)),
    EditorState.readOnly.of(onChange === undefined),
    EditorView.contentAttributes.of({ 'aria-label': label, tabindex: '0' }),
    EditorView.updateListener.of(({ docChanged, state }) => {
      if (docChanged) props().onChange?.(state.sliceDoc());
    }),
    keymap.of([
      { key: 'Mod-Enter', run: save },
      ...defaultKeymap,
      ...historyKeymap,
      ...searchKeymap,
    ]),
    languageSlot.of(languages[isHex ? 'text' : languageOf(text)]),
    isHex ? [] : [lineNumbers(), EditorView.lineWrapping],
    original === undefined ? [] : diffFrom(original, separator),
    [history(), search({ top: true }), bracketMatching(), highlightSpecialChars(), colours, theme],
  ];
  return EditorState.create({ doc: text, extensions });
}

function diffFrom(original: string, separator: string): Extension {
  return unifiedMergeView({
    original: Text.of(original.split(separator)),
    mergeControls: false,
    collapseUnchanged: { margin: 3 },
    diffConfig: { scanLimit: 5_000, timeout: 300 },
  });
}

const colours = syntaxHighlighting(
  HighlightStyle.define([
    { tag: tags.propertyName, color: 'var(--code-name)' },
    { tag: tags.string, color: 'var(--code-string)' },
    { tag: [tags.number, tags.bool, tags.null, tags.labelName], color: 'var(--code-literal)' },
    { tag: [tags.comment, tags.meta, tags.punctuation], color: 'var(--soft)' },
  ]),
);

const theme = EditorView.theme({
  '&': { maxHeight: '480px', fontSize: '13px' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { fontFamily: 'var(--mono)', lineHeight: '1.6', overflow: 'auto' },
  '.cm-content': { minHeight: '84px', padding: '10px 0', caretColor: 'var(--ink)' },
  '.cm-line': { padding: '0 12px' },
  '.cm-gutters': { background: 'var(--sunk)', color: 'var(--soft)', border: 'none' },
  '.cm-lineNumbers .cm-gutterElement': { padding: '0 6px 0 10px' },
  '.cm-specialChar': { color: 'var(--bad)' },
  '.cm-panels': { background: 'var(--sunk)', color: 'var(--ink)', borderColor: 'var(--line)' },
  '.cm-textfield, .cm-button': { background: 'var(--surface)', borderColor: 'var(--line)' },
  '.cm-deletedChunk': { background: 'var(--bad-tint)', paddingLeft: '12px' },
  '&.cm-merge-b .cm-changedLine': { background: 'var(--tint)' },
  // The font lacks the marks that CodeMirror puts there.
  '.cm-collapsedLines:before, .cm-collapsedLines:after': { display: 'none' },
  '.cm-collapsedLines': { background: 'var(--surface)', color: 'var(--soft)' },
});
