/** A value that names its kind. */
export interface Kind {
  readonly type: string;
}

/** The values of one kind. */
export type OfKind<All extends Kind, Type extends All['type']> = Extract<
  All,
  { readonly type: Type }
>;

/** One function for each kind of value: the compiler names a kind that was forgotten. */
export type Subscribers<All extends Kind> = {
  readonly [Type in All['type']]: (value: OfKind<All, Type>) => void;
};

/** Calls the function for this kind of value. */
export function tell<All extends Kind>(subscribers: Subscribers<All>, value: All): void {
  const subscriber = subscribers[value.type as All['type']] as (value: All) => void;
  subscriber(value);
}
